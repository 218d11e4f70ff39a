//! Bounds the memory of responses that list much of the cluster, such as the metadata of all topics.
//!
//! They have no error that clients would retry, so their handlers wait for memory before they build them. After
//! a restart, many clients ask for the same: responses with equal bytes share them. Each is still built for its
//! own request, so sharing can't make one older, or show it to another user.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use helix_platform::budget::{Budget, Permit};
use helix_platform::env::turns::ClientKey;
use helix_platform::places::Places;
use parking_lot::Mutex;

use crate::handlers::request::Response;

/// A response with fewer topics, partitions or other items fits into the buffer of a socket.
const LARGE_ITEMS: usize = 500;
/// With fewer, it is charged without waiting. A producer's acknowledgements would wait behind its metadata.
const WAITING_ITEMS: usize = 4000;
/// A response holds one of so many parts of the budget while it is built, because its size is not known yet.
const BUILDING_PARTS: usize = 4;
/// The first bytes have the correlation id and the throttle time, so they are never shared.
const OWN_BYTES: usize = 16;
/// A new response is compared with so many of those that are being sent.
const COMPARED: usize = 16;

#[derive(Debug)]
pub struct LargeResponses {
    budget: Budget,
    places: Places<ClientKey>,
    /// The newest first.
    unsent: Mutex<VecDeque<Weak<Body>>>,
}

/// The memory in which one response is built.
#[derive(Debug)]
pub(crate) struct Reserved {
    memory: Permit,
    /// A client builds one response at a time, so that it can't hold the memory of all.
    _place: Option<(Permit, Arc<Budget>)>,
}

#[derive(Debug)]
struct Body {
    bytes: Box<[u8]>,
    _memory: Permit,
}

struct SharedBody(Arc<Body>);

impl AsRef<[u8]> for SharedBody {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

impl LargeResponses {
    pub fn new(budget: Budget) -> Self {
        Self { budget, places: Places::default(), unsent: Mutex::default() }
    }

    /// Waits for the memory in which to build a response with this many items. A small one needs none.
    pub(crate) async fn reserve(&self, client: ClientKey, items: usize) -> Option<Reserved> {
        if items < WAITING_ITEMS {
            return (items >= LARGE_ITEMS)
                .then(|| Reserved { memory: self.budget.overdraw(0), _place: None });
        }
        let place = self.places.of(client);
        let place = (place.acquire(1).await, place);
        Some(Reserved {
            memory: self.budget.acquire(self.budget.limit() / BUILDING_PARTS).await,
            _place: Some(place),
        })
    }

    /// Replaces the reservation with the response's real size. An equal unsent response shares its bytes.
    pub(crate) fn hold(&self, response: Response, reserved: Reserved) -> Response {
        let mut memory = reserved.memory;
        let [whole] = &response.chunks[..] else { unreachable!("a large response is encoded in one piece") };
        let (own, rest) = whole.split_at(OWN_BYTES.min(whole.len()));
        let body = self.find(rest).unwrap_or_else(|| {
            memory.resize(rest.len());
            self.add(Body { bytes: rest.into(), _memory: memory })
        });
        Response {
            chunks: vec![Bytes::copy_from_slice(own), Bytes::from_owner(SharedBody(body))],
            // It tells the writer which budget may need the memory of a client that doesn't read.
            permit: Some(self.budget.overdraw(0)),
        }
    }

    fn find(&self, bytes: &[u8]) -> Option<Arc<Body>> {
        let unsent = Vec::from_iter(self.unsent.lock().iter().filter_map(Weak::upgrade));
        unsent.into_iter().find(|body| *body.bytes == *bytes)
    }

    fn add(&self, body: Body) -> Arc<Body> {
        let (body, mut unsent) = (Arc::new(body), self.unsent.lock());
        unsent.retain(|other| other.strong_count() > 0);
        unsent.truncate(COMPARED - 1);
        unsent.push_front(Arc::downgrade(&body));
        body
    }
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use futures_util::poll;
    use helix_platform::env::Env;
    use helix_platform::env::turns::Turns;

    use super::*;

    fn response(head: u8, body: u8) -> Response {
        Response { chunks: vec![[vec![head; OWN_BYTES], vec![body; 400]].concat().into()], permit: None }
    }

    #[tokio::test]
    async fn equal_responses_are_charged_once_and_others_wait_for_memory() {
        let (budget, client) = (Budget::new(1000), Turns::new(Env::real()).key(1));
        let (large, mut held) = (LargeResponses::new(budget.clone()), Vec::new());
        for (head, body) in [(1, 7), (2, 7), (3, 7), (4, 8)] {
            let one = large.hold(response(head, body), large.reserve(client, WAITING_ITEMS).await.unwrap());
            assert_eq!(one.chunks.concat(), response(head, body).chunks.concat());
            held.push(one);
        }
        assert_eq!(budget.used(), 800);
        let mut next = Box::pin(large.reserve(client, WAITING_ITEMS));
        assert!(large.reserve(client, WAITING_ITEMS - 1).await.is_some(), "a smaller one doesn't wait");
        held.drain(..2);
        assert!(poll!(&mut next).is_pending());
        held.remove(0);
        assert!(poll!(&mut next).is_ready());
    }

    #[tokio::test]
    async fn clients_take_turns() {
        let (budget, turns) = (Budget::new(1000), Turns::new(Env::real()));
        let (large, mut full) = (LargeResponses::new(budget.clone()), budget.overdraw(1000));
        let mut waiting = ['a', 'a', 'b'].map(|it| Box::pin(large.reserve(turns.key(it), WAITING_ITEMS)));
        for one in &mut waiting {
            assert!(poll!(one).is_pending());
        }
        full.resize(500);
        let polled = [poll!(&mut waiting[0]), poll!(&mut waiting[1]), poll!(&mut waiting[2])];
        assert_eq!(polled.each_ref().map(Poll::is_ready), [true, false, true]);
    }
}
