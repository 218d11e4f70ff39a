//! Makes the futures cheaper that a task of the data path polls in each turn, and that hardly ever have news.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use tokio::time::error::Elapsed;

/// Like [`tokio::time::timeout`], but work that is ready at once needs no timer.
pub async fn timeout_once_pending<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T, Elapsed> {
    let mut work = pin!(work);
    match futures_util::poll!(&mut work) {
        Poll::Ready(output) => Ok(output),
        Poll::Pending => tokio::time::timeout(limit, work).await,
    }
}

/// Polls `rare` only after its own wake-ups, and not in each turn of its task. For signals such as a stop.
pub async fn when_woken<T>(rare: impl Future<Output = T>) -> T {
    let flag = Arc::new(Flag { is_woken: AtomicBool::new(true), task: AtomicWaker::new() });
    let (mut rare, waker) = (pin!(rare), Waker::from(Arc::clone(&flag)));
    poll_fn(|context| {
        flag.task.register(context.waker());
        if !flag.is_woken.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        rare.as_mut().poll(&mut Context::from_waker(&waker))
    })
    .await
}

struct Flag {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::poll;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_rare_future_is_polled_only_after_its_wake_up() {
        let ((sender, mut receiver), polls) = (oneshot::channel(), Cell::new(0));
        let mut rare = pin!(when_woken(poll_fn(|context| {
            polls.set(polls.get() + 1);
            pin!(&mut receiver).poll(context)
        })));
        for _ in 0..3 {
            assert!(poll!(&mut rare).is_pending());
        }
        let (received, sent) = tokio::join!(rare, async { sender.send(7) });
        assert_eq!((received, sent, polls.get()), (Ok(7), Ok(()), 2));
    }

    #[tokio::test(start_paused = true)]
    async fn pending_work_has_its_limit() {
        let within_two = |seconds| {
            timeout_once_pending(Duration::from_secs(2), tokio::time::sleep(Duration::from_secs(seconds)))
        };
        assert_eq!([within_two(1).await.is_ok(), within_two(3).await.is_ok()], [true, false]);
    }
}
