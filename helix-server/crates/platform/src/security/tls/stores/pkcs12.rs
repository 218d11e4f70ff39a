//! Reads PKCS#12, the format of openssl and of keytool since Java 9. Both use one password per file.

use p12_keystore::error::Error;
use p12_keystore::{CertificateBag, Pkcs12Archive, PrivateKeyBag};
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::{self, Encode, Tag, TagNumber};

use super::{Identity, Password, StoreError};

const VERSION: u8 = 3;
const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const ENCRYPTED_KEY_BAG: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.2");

fn open(store: &[u8], password: &Password<'_>) -> Result<Pkcs12Archive, StoreError> {
    Pkcs12Archive::from_pkcs12(store, password.text.unwrap_or_default()).map_err(|error| match error {
        Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_) => password.refused(),
        _ => StoreError::Unreadable,
    })
}

pub(super) fn identity(store: &[u8], password: &Password<'_>) -> Result<Identity, StoreError> {
    let Pkcs12Archive { keys, certs, .. } = open(store, password)?;
    let with_chain = |key: &PrivateKeyBag| {
        Some(Identity { key: key.key.as_der().to_vec(), chain: chain(certificate_of(key, &certs)?, &certs) })
    };
    keys.iter().find_map(with_chain).ok_or(StoreError::NoKey)
}

/// As in Java, a key's own certificate is trusted too, but not the rest of its chain. openssl marks no
/// certificate as trusted, so all of them count in a store without keys and marks.
pub(super) fn trusted(store: &[u8], password: &Password<'_>) -> Result<Vec<Vec<u8>>, StoreError> {
    let Pkcs12Archive { keys, certs, .. } = open(store, password)?;
    let is_plain_list = keys.is_empty() && !certs.iter().any(|bag| bag.trusted);
    let of_keys = keys.iter().filter_map(|key| certificate_of(key, &certs));
    let marked = certs.iter().filter(|bag| bag.trusted || is_plain_list);
    Ok(marked.chain(of_keys).map(|bag| bag.cert.as_der().to_vec()).collect())
}

fn certificate_of<'a>(key: &PrivateKeyBag, all: &'a [CertificateBag]) -> Option<&'a CertificateBag> {
    let id = key.local_key_id.as_ref().map(|id| &id.0);
    all.iter().find(|bag| bag.local_key_id.as_ref() == id)
}

/// A certificate and its issuers. A store keeps no order.
fn chain(own: &CertificateBag, all: &[CertificateBag]) -> Vec<Vec<u8>> {
    let mut chain = vec![&own.cert];
    let mut last = &own.cert;
    while last.issuer() != last.subject()
        && let Some(issuer) =
            all.iter().find(|it| it.cert.subject() == last.issuer() && !chain.contains(&&it.cert))
    {
        last = &issuer.cert;
        chain.push(last);
    }
    chain.into_iter().map(|one| one.as_der().to_vec()).collect()
}

/// Decrypts an `EncryptedPrivateKeyInfo`. The library has the ciphers, but takes keys only inside a store.
pub(super) fn decrypt_key(encrypted: &[u8], password: &Password<'_>) -> Result<Vec<u8>, StoreError> {
    let store = store_with(encrypted).map_err(|_| StoreError::Unreadable)?;
    let keys = open(&store, password)?.keys;
    keys.first().map(|bag| bag.key.as_der().to_vec()).ok_or(StoreError::Unreadable)
}

/// A store with one encrypted key (RFC 7292, section 4).
fn store_with(encrypted_key: &[u8]) -> der::Result<Vec<u8>> {
    let tagged = |tag, contents: &[u8]| AnyRef::new(tag, contents)?.to_der();
    let typed = |kind: ObjectIdentifier, value: &[u8]| {
        let value = tagged(Tag::ContextSpecific { constructed: true, number: TagNumber(0) }, value)?;
        tagged(Tag::Sequence, &[kind.to_der()?, value].concat())
    };
    let list_of = |one: &[u8]| typed(DATA, &tagged(Tag::OctetString, &tagged(Tag::Sequence, one)?)?);
    let safe = list_of(&typed(ENCRYPTED_KEY_BAG, encrypted_key)?)?;
    tagged(Tag::Sequence, &[VERSION.to_der()?, list_of(&safe)?].concat())
}
