//! A consumer's side of a fetch session (KIP-227), for one partition.

use kafka_protocol::messages::FetchRequest;

/// What the node remembers of the consumer.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    /// 0 while there is no session.
    id: i32,
    epoch: i32,
    offset: i64,
}

impl FetchSession {
    pub(super) const fn is_open(&self) -> bool {
        self.id != 0
    }

    /// Makes a request for `offset` part of the session. It leaves out a partition that has not changed.
    pub(super) fn join(&mut self, mut request: FetchRequest, offset: i64) -> FetchRequest {
        if std::mem::replace(&mut self.offset, offset) == offset && self.is_open() {
            request.topics.clear();
        }
        request.with_session_id(self.id).with_session_epoch(self.epoch)
    }

    /// The last request may not have arrived. The session is kept, so another node must refuse it.
    pub(super) const fn reconnect(&mut self) {
        self.offset = -1;
    }

    /// The node has responded with this session id.
    pub(super) const fn answered(&mut self, id: i32) {
        self.id = id;
        self.epoch = if id == 0 { 0 } else { self.epoch + 1 };
    }
}
