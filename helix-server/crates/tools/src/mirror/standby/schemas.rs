//! Compares the schema ids of two clusters that each have a registry of their own.

use bytes::Bytes;
use helix_broker::coordinator::machine::LogRecord;
use helix_broker::coordinator::subjects::collisions::{self, Ids};
use helix_broker::coordinator::subjects::state::State;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;

use crate::mirror::records::verify::Reader;
use crate::mirror::site::{Site, Sites};

const MAX_STATE_BYTES: usize = 1 << 30;

pub(crate) async fn compare(sites: &mut Sites) -> Result<Ids, String> {
    Ok(collisions::between(&read(&mut sites.source).await?, &read(&mut sites.helix).await?))
}

async fn read(site: &mut Site) -> Result<State, String> {
    let (mut state, listing) = (State::default(), site.listing_of(Some(SCHEMAS_TOPIC)).await?);
    let mut reader = Reader::new(site, listing);
    let read = reader.visit(SCHEMAS_TOPIC, |record| {
        if state.memory_bytes <= MAX_STATE_BYTES {
            state.replay(&LogRecord {
                key: Bytes::copy_from_slice(record.key.unwrap_or_default()),
                value: record.value.map(Bytes::copy_from_slice),
            });
        }
    });
    read.await.map_err(|error| format!("can't read {SCHEMAS_TOPIC} in {error}"))?;
    if state.memory_bytes > MAX_STATE_BYTES {
        Err(site.side.says("its schemas take more than 1 GiB"))
    } else {
        Ok(state)
    }
}
