//! The channel of a mailbox. Unlike those of tokio, it can take a message without waking its receiver.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{Notify, mpsc};

#[derive(Debug)]
pub(crate) struct Sender<T> {
    queue: mpsc::UnboundedSender<T>,
    arrived: Arc<Notify>,
}

pub struct Receiver<T> {
    queue: mpsc::UnboundedReceiver<T>,
    arrived: Arc<Notify>,
}

/// Lasts until the receiver next takes messages. The first message sent with it doesn't wake the receiver.
#[derive(Clone, Default)]
pub(crate) struct Nap(Arc<AtomicBool>);

impl Nap {
    /// Returns whether it had ended. The second caller sees what the first one has done.
    fn end(&self) -> bool {
        self.0.swap(true, Ordering::AcqRel)
    }
}

pub(crate) fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let ((sender, queue), arrived) = (mpsc::unbounded_channel(), Arc::default());
    (Sender { queue: sender, arrived: Arc::clone(&arrived) }, Receiver { queue, arrived })
}

impl<T> Sender<T> {
    /// False if the receiver is gone.
    pub(crate) fn send(&self, message: T, nap: Option<&Nap>) -> bool {
        let is_sent = self.queue.send(message).is_ok();
        if nap.is_none_or(Nap::end) {
            self.arrived.notify_one();
        }
        is_sent
    }
}

impl<T> Receiver<T> {
    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(crate) async fn arrival(&self) {
        tokio::task::coop::consume_budget().await;
        while self.queue.is_empty() {
            self.arrived.notified().await;
        }
    }

    pub(crate) fn take(&mut self, nap: Option<Nap>, messages: &mut Vec<T>, max_count: usize) {
        if let Some(nap) = nap {
            nap.end();
        }
        messages.extend(std::iter::from_fn(|| self.queue.try_recv().ok()).take(max_count));
    }
}

#[tokio::test]
async fn only_a_message_during_its_nap_wakes_nobody() {
    let ((sender, mut receiver), mut messages) = (channel(), Vec::new());
    let [late, early] = [Nap::default(), Nap::default()];
    receiver.take(Some(late.clone()), &mut messages, 9);
    for (nap, wakes) in [(Some(&late), true), (Some(&early), false), (None, true)] {
        let mut arrival = Box::pin(receiver.arrival());
        assert!(futures_util::poll!(&mut arrival).is_pending() && sender.send(wakes, nap));
        assert_eq!(futures_util::poll!(arrival).is_ready(), wakes);
        receiver.take(None, &mut messages, 9);
    }
    assert_eq!(messages, [true, false, true]);
}
