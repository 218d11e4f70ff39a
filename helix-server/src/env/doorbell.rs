//! Wakes a task from a thread outside of the runtime, as a socket would.
//!
//! For any other wake-up from outside, tokio wakes two workers: one for the task, and one that looks for more.

use std::os::fd::OwnedFd;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::runtime::{Handle, RuntimeFlavor};

#[derive(Debug)]
pub(crate) struct Doorbell(AsyncFd<OwnedFd>);

impl Doorbell {
    /// `None` in a runtime with one thread, and if the system has none.
    #[allow(unsafe_code)] // Tokio has no safe way to watch a descriptor.
    pub(crate) fn new() -> Option<Self> {
        Handle::try_current().ok().filter(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread)?;
        // SAFETY: an owned descriptor stays open, and the same.
        unsafe { AsyncFd::register_with_interest(event_counter()?, Interest::READABLE) }.ok().map(Self)
    }

    /// Returns whether it has rung.
    pub(crate) fn ring(&self) -> bool {
        rustix::io::write(&self.0, &1_u64.to_ne_bytes()).is_ok()
    }

    /// Each write is an event of its own, so the counter is never read.
    pub(crate) async fn rung(&self) {
        match self.0.readable().await {
            Ok(mut event) => event.clear_ready(),
            // The runtime is shutting down.
            Err(_) => std::future::pending().await,
        }
    }
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code)] // std lacks this call.
fn event_counter() -> Option<OwnedFd> {
    use std::os::fd::FromRawFd;
    // SAFETY: the call takes no memory.
    let descriptor = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
    // SAFETY: it is open, and nothing else owns it.
    (descriptor >= 0).then(|| unsafe { OwnedFd::from_raw_fd(descriptor) })
}

#[cfg(not(target_os = "linux"))]
fn event_counter() -> Option<OwnedFd> {
    None
}
