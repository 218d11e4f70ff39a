//! Tells a reader of many partitions which of them have changed, so that it need not look at the others.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The changes that one reader has yet to look at.
#[derive(Debug, Default)]
pub struct News(Mutex<Unseen>);

#[derive(Debug, Default)]
struct Unseen {
    keys: Vec<u64>,
    listener: Arc<Notify>,
}

impl News {
    /// Replaces the previous listener.
    pub fn listen(&self) -> Arc<Notify> {
        let listener = Arc::default();
        self.0.lock().listener = Arc::clone(&listener);
        listener
    }

    pub fn take(&self) -> Vec<u64> {
        std::mem::take(&mut self.0.lock().keys)
    }
}

/// Reports the next change of a partition under a key, unless it is dropped before.
#[derive(Debug)]
pub struct Subscription {
    news: Arc<News>,
    key: u64,
}

/// Those of one partition. Each ends with its report, so a reader that has gone costs nothing more.
#[derive(Debug, Default)]
pub(super) struct Subscriptions(Mutex<Vec<Weak<Subscription>>>);

impl Subscriptions {
    pub(super) fn add(&self, news: &Arc<News>, key: u64) -> Arc<Subscription> {
        let (subscription, mut all) = (Arc::new(Subscription { news: Arc::clone(news), key }), self.0.lock());
        if all.len() == all.capacity() {
            all.retain(|it| it.strong_count() > 0);
        }
        all.push(Arc::downgrade(&subscription));
        subscription
    }

    pub(super) fn report(&self) {
        for subscription in self.0.lock().drain(..).filter_map(|it| it.upgrade()) {
            let mut unseen = subscription.news.0.lock();
            unseen.keys.push(subscription.key);
            unseen.listener.notify_one();
        }
    }
}
