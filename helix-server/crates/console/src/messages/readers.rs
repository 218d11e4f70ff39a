//! What all readers of messages on a node share: its schemas, its memory and its cores.

use std::sync::Arc;

use helix_broker::decoding::Decodings;
use helix_platform::budget::Budget;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;
use helix_schemas::Registry;
use helix_schemas::rest::Transport;

use super::MessagesQuestion;
use super::decoder::Decoder;
use super::found::{Form, Limits};
use crate::http::refusal::Refusal;
use crate::http::turns::Turns;
use crate::login::viewer::{Awaited, Viewer};

/// Searches use one of this many cores, and so do lists.
const CORES_PER_SCAN: usize = 4;

pub(crate) struct Readers {
    registry: Arc<Registry>,
    memory_bytes: usize,
    lists: Pool,
    /// Also for exports and copies.
    pub(crate) searches: Pool,
}

/// The questions of one kind that are in progress, and their threads.
pub(crate) struct Pool {
    pub(crate) turns: Turns,
    threads: Budget,
}

impl Readers {
    pub(crate) fn new(registry: Registry, memory_bytes: usize) -> Self {
        let (lists, searches) = (Pool::new(memory_bytes), Pool::new(memory_bytes));
        Self { registry: Arc::new(registry), memory_bytes, lists, searches }
    }

    pub(crate) fn to_show(&self, question: &MessagesQuestion) -> &Pool {
        if question.is_search() { &self.searches } else { &self.lists }
    }

    /// The configured registry, or else the built-in one, with the rights of this user.
    pub(crate) fn registry(&self, viewer: &Viewer) -> Option<Arc<Registry>> {
        let (services, sender) = (Arc::clone(&viewer.services), viewer.as_sender());
        if self.registry.has_url() {
            let own = |rights| Arc::new(self.registry.for_user(&format!("{sender:?}"), None, Some(rights)));
            return Some(
                sender.subject_rights(viewer.broker()).map_or_else(|| Arc::clone(&self.registry), own),
            );
        }
        // Another topic, or one that was adopted again, may have other schemas.
        let topic = viewer.image.topic_named(SCHEMAS_TOPIC)?;
        let gaps = topic.registry_gaps().or(topic.is_mirror().then_some(-1))?;
        let user = format!("{sender:?} {} {gaps}", topic.topic_id);
        let transport: Transport = Box::new(move |request| {
            let (services, sender) = (Arc::clone(&services), sender.clone());
            Box::pin(async move { Ok(services.schemas.ask(sender, request).await) })
        });
        Some(Arc::new(self.registry.for_user(&user, Some(transport), None)))
    }

    pub(super) fn decoder(&self, viewer: &Viewer, question: &MessagesQuestion) -> Decoder {
        Decoder::new(
            self.registry(viewer),
            &question.topic,
            Decodings([question.key_decoder, question.value_decoder]),
        )
    }

    pub(super) fn limits(&self, form: Form) -> Limits {
        Limits::new(self.memory_bytes, form)
    }
}

impl Pool {
    fn new(memory_bytes: usize) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let turns = Turns::new(memory_bytes);
        // Each thread unpacks a batch, so the memory limits them too.
        let threads = Budget::new((cores / CORES_PER_SCAN).clamp(1, turns.count() / 2));
        Self { turns, threads }
    }

    /// Runs work that unpacks, decodes or escapes records.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        viewer: &Viewer,
        work: impl FnOnce(&Awaited) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let thread = self.threads.acquire(1).await;
        let work = move |awaited: &Awaited| {
            // The thread takes a moment to notice that its caller is gone.
            let _thread = thread;
            work(awaited)
        };
        viewer.blocking(work).await
    }
}
