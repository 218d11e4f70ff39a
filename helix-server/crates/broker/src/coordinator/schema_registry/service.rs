//! What the registry keeps on each node.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use helix_kafka::schema_framing::SchemaId;
use helix_platform::budget::Budget;
use helix_replication::controller::commands::Command;
use helix_replication::controller::image::TopicImage;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::replay::Replay;
use crate::broker::Broker;
use crate::coordinator::coordinators::Coordinators;
use crate::coordinator::room::Room;
use crate::coordinator::subjects::errors::{Outcome, unavailable};
use crate::coordinator::subjects::machine::Subjects;

/// How long a request waits for a leader, or for the metadata.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);
/// For the requests that a leader holds.
const REQUEST_BYTES: usize = 32 << 20;

pub(super) struct ValidIds {
    pub(super) ids: BTreeSet<SchemaId>,
    pub(super) known_at: Instant,
    /// When the registry was last asked, perhaps in vain.
    pub(super) asked_at: Instant,
}

pub struct SchemaRegistry {
    pub coordinators: Arc<Coordinators<Subjects>>,
    pub(super) requests: Budget,
    /// One request of each kind is decided at a time. Those that take long continue as `costly` ones.
    pub(super) changes: Budget,
    pub(super) slow_reads: Budget,
    pub(super) checks: Budget,
    pub(super) costly: Budget,
    /// The schemas of a mirror.
    pub(super) mirrored: Arc<tokio::sync::Mutex<Replay>>,
    /// By subject.
    pub(super) valid_ids: Mutex<HashMap<String, ValidIds>>,
    /// Everything that the metadata had before this time is in the node's image.
    current_since: tokio::sync::Mutex<Option<Instant>>,
}

impl SchemaRegistry {
    pub fn new(broker: Arc<Broker>) -> Self {
        let room = Room::new(broker.config().registry_limit());
        let (memory, env) = (room.budget.clone(), broker.env().clone());
        let rooms = vec![("schemas", room)];
        let new_machine = Arc::new(move |_: &_, _, _| Subjects::new(env.random_u64(), &memory));
        Self {
            coordinators: Arc::new(Coordinators::new(
                broker,
                SCHEMAS_TOPIC,
                new_machine,
                Arc::new(|never| match never {}),
                rooms,
            )),
            requests: Budget::new(REQUEST_BYTES),
            changes: Budget::new(1),
            slow_reads: Budget::new(1),
            checks: Budget::new(1),
            costly: Budget::new(1),
            mirrored: Arc::default(),
            valid_ids: Mutex::default(),
            current_since: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn broker(&self) -> &Arc<Broker> {
        self.coordinators.broker()
    }

    /// Whoever owns it.
    pub(super) fn topic(&self) -> Option<Arc<TopicImage>> {
        self.broker().image().topic_named(SCHEMAS_TOPIC).cloned()
    }

    pub fn owns_topic(&self) -> bool {
        self.topic().is_some_and(|it| it.is_registry())
    }

    /// Waits until the image has all that the metadata has now. Callers share a command without effect.
    pub(super) async fn refresh_metadata(&self) -> Outcome {
        let asked = Instant::now();
        let mut since = self.current_since.lock().await;
        if since.is_some_and(|since| since > asked) {
            return Ok(());
        }
        let (begun, until) = (Instant::now(), asked + PATIENCE);
        self.broker()
            .controller()
            .submit_until(Command::Release(Vec::new()), until)
            .await
            .ok()
            .filter(|_| Instant::now() < until)
            .ok_or_else(|| {
                unavailable("the cluster's metadata can't be read: is a majority of the nodes up?")
            })?;
        *since = Some(begun);
        Ok(())
    }
}
