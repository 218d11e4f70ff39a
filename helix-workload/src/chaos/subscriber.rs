//! A librdkafka consumer in a group, whose end can't stop a run.

use std::ops::Deref;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, ConsumerContext};

use crate::cluster::DEADLINE;

/// librdkafka can wait for ever if a rebalance begins while a consumer closes:
/// <https://github.com/confluentinc/librdkafka/issues/4884>. Such a consumer is left behind.
pub(super) struct Subscriber<C: ConsumerContext + 'static>(Option<BaseConsumer<C>>);

impl<C: ConsumerContext> Subscriber<C> {
    pub(super) fn new(consumer: BaseConsumer<C>) -> Self {
        Self(Some(consumer))
    }
}

impl<C: ConsumerContext> Deref for Subscriber<C> {
    type Target = BaseConsumer<C>;

    fn deref(&self) -> &Self::Target {
        self.0.as_ref().expect("only the drop takes the consumer")
    }
}

impl<C: ConsumerContext> Drop for Subscriber<C> {
    fn drop(&mut self) {
        if !drop_within(self.0.take(), DEADLINE) {
            eprintln!(
                "a librdkafka consumer has not closed within {DEADLINE:?}; the run continues without it"
            );
        }
    }
}

/// Returns whether the drop has ended in time. It goes on in any case.
fn drop_within(value: impl Send + 'static, timeout: Duration) -> bool {
    let (sender, dropped) = mpsc::channel();
    thread::spawn(move || {
        drop(value);
        // The receiver is gone after the timeout.
        let _ = sender.send(());
    });
    dropped.recv_timeout(timeout).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its drop waits for the end of the channel.
    struct Closing(mpsc::Receiver<()>);

    impl Drop for Closing {
        fn drop(&mut self) {
            let _ = self.0.recv();
        }
    }

    #[test]
    fn only_a_drop_that_hangs_is_left_behind() {
        let (_open, hanging) = mpsc::channel();
        assert!(!drop_within(Closing(hanging), Duration::from_millis(10)));
        let (_, ended) = mpsc::channel();
        assert!(drop_within(Closing(ended), DEADLINE));
    }
}
