//! The handle of a task.
//!
//! Tokio's machinery for tasks is compiled several times for each type of future and of output. So all tasks
//! of a node have one type: their futures and outputs are boxed.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::task::{JoinError, JoinHandle};

pub(super) type AnyOutput = Box<dyn Any + Send>;

pub(super) fn boxed<T: Send + 'static>(output: T) -> AnyOutput {
    Box::new(output)
}

/// Like tokio's [`JoinHandle`]: awaiting it gives the output, and the task continues if it is dropped.
#[derive(Debug)]
pub struct Task<T> {
    handle: JoinHandle<AnyOutput>,
    output: PhantomData<fn() -> T>,
}

impl<T> Task<T> {
    /// The task's output must be a boxed `T`.
    pub(super) fn new(handle: JoinHandle<AnyOutput>) -> Self {
        Self { handle, output: PhantomData }
    }

    pub fn abort(&self) {
        self.handle.abort();
    }
}

impl<T: 'static> Future for Task<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.handle)
            .poll(context)
            .map_ok(|output| *output.downcast().expect("it has boxed a T"))
    }
}
