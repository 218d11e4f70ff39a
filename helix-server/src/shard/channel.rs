//! The channel of a mailbox. Unlike those of tokio, it can take a message without waking its receiver.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::OptionFuture;
use tokio::sync::{Notify, mpsc};

use crate::env::doorbell::Doorbell;

#[derive(Debug)]
pub(super) struct Sender<T> {
    queue: mpsc::UnboundedSender<T>,
    arrived: Arc<Notify>,
    doorbell: Option<Arc<Doorbell>>,
}

pub(crate) struct Receiver<T> {
    queue: mpsc::UnboundedReceiver<T>,
    arrived: Arc<Notify>,
    doorbell: Option<Arc<Doorbell>>,
}

/// How a message wakes its receiver.
pub(super) enum Waking {
    AtOnce,
    /// Only if this has ended.
    After(Nap),
    /// For a thread outside of the runtime. It costs an idle runtime less, but a busy one notices it later.
    Doorbell,
}

/// Lasts until the receiver next takes messages. The first message sent with it doesn't wake the receiver.
#[derive(Clone, Default)]
pub(super) struct Nap(Arc<AtomicBool>);

impl Nap {
    /// Returns whether it had ended. The second caller sees what the first one has done.
    fn end(&self) -> bool {
        self.0.swap(true, Ordering::AcqRel)
    }
}

pub(super) fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let ((sender, queue), arrived) = (mpsc::unbounded_channel(), Arc::default());
    let doorbell = Doorbell::new().map(Arc::new);
    (
        Sender { queue: sender, arrived: Arc::clone(&arrived), doorbell: doorbell.clone() },
        Receiver { queue, arrived, doorbell },
    )
}

impl<T> Sender<T> {
    /// False if the receiver is gone.
    pub(super) fn send(&self, message: T, waking: &Waking) -> bool {
        let is_sent = self.queue.send(message).is_ok();
        match waking {
            Waking::After(nap) if !nap.end() => {}
            Waking::Doorbell if self.doorbell.as_ref().is_some_and(|it| it.ring()) => {}
            _ => self.arrived.notify_one(),
        }
        is_sent
    }
}

impl<T> Receiver<T> {
    pub(super) async fn arrival(&self) {
        tokio::task::coop::consume_budget().await;
        while self.queue.is_empty() {
            tokio::select! {
                biased;
                () = self.arrived.notified() => {}
                Some(()) = OptionFuture::from(self.doorbell.as_deref().map(Doorbell::rung)) => {}
            }
        }
    }

    pub(super) fn take(&mut self, nap: Option<Nap>, messages: &mut Vec<T>, max_count: usize) {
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
    for (waking, wakes) in
        [(Waking::After(late), true), (Waking::After(early), false), (Waking::AtOnce, true)]
    {
        let mut arrival = Box::pin(receiver.arrival());
        assert!(futures_util::poll!(&mut arrival).is_pending() && sender.send(wakes, &waking));
        assert_eq!(futures_util::poll!(arrival).is_ready(), wakes);
        receiver.take(None, &mut messages, 9);
    }
    assert_eq!(messages, [true, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_doorbell_wakes_for_each_message() {
    let ((sender, mut receiver), mut messages) = (channel(), Vec::new());
    for number in 0..1000 {
        let mut arrival = Box::pin(receiver.arrival());
        assert!(futures_util::poll!(&mut arrival).is_pending() && sender.send(number, &Waking::Doorbell));
        arrival.await;
        receiver.take(None, &mut messages, 9);
    }
    assert!(messages.into_iter().eq(0..1000));
}
