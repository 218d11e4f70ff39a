//! The GUIDs of records that have none. Confluent's registry derives them from the content.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use uuid::Uuid;

use super::contract_shape::{METADATA, RULE_SET};
use super::records::Stored;

pub(super) fn derived(stored: &Stored) -> Uuid {
    // With encrypted metadata, only the record knows it.
    if let Some(guid) = stored.md5.as_ref().and_then(|it| Uuid::from_slice(&STANDARD.decode(it).ok()?).ok()) {
        return guid;
    }
    let mut hash = of_schema(stored);
    for (text, shape) in [(&stored.metadata, METADATA), (&stored.rule_set, RULE_SET)] {
        let Some(text) = text else { continue };
        hash.update([1]);
        match shape.read(text.get()) {
            Ok(value) => shape.each_text(&value, &mut |text| hash.update(text)),
            Err(_) => hash.update(text.get()),
        }
    }
    Uuid::from_bytes(hash.finalize().into())
}

/// All that name a version. Helix 0.2 has derived them from the JSON of metadata and rules.
pub(super) fn all(stored: &Stored) -> Vec<Uuid> {
    if stored.helix_fingerprint.is_some() || stored.contract_texts().next().is_none() {
        return vec![stored.guid];
    }
    let former = stored.contract_texts().fold(of_schema(stored), Md5::chain_update);
    vec![stored.guid, derived(stored), Uuid::from_bytes(former.finalize().into())]
}

fn of_schema(stored: &Stored) -> Md5 {
    let mut hash = Md5::new_with_prefix(&*stored.schema);
    for it in &stored.references {
        hash.update([it.name.as_bytes(), it.subject.as_bytes(), &it.version.to_be_bytes()].concat());
    }
    hash
}
