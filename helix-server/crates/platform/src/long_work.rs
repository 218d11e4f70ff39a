//! Keeps long work that borrows a task's state from holding up other tasks.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` here, while another thread takes over the other tasks of this one. The simulation has one
/// thread.
pub fn run<T>(work: impl FnOnce() -> T) -> T {
    let has_threads = Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
    if has_threads { tokio::task::block_in_place(work) } else { work() }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use crate::env::Env;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_meanwhile() {
        let long = Env::real().spawn(async {
            let (sender, sent) = mpsc::channel();
            Env::real().spawn(async move { sender.send(()) });
            super::run(|| sent.recv_timeout(Duration::from_secs(60)))
        });
        assert_eq!(long.await.unwrap(), Ok(()));
    }
}
