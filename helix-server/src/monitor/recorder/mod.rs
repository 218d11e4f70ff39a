//! Fills the node's journal, from which the console shows the past hour.

mod events;
mod samples;
mod stalls;

use std::sync::Arc;

use futures_util::future::join;

use crate::api::Services;
use crate::env::{Job, Task};
use crate::ops::journal::Happening;

/// Records until this is dropped.
pub(crate) struct Recorder(Task<()>);

impl Recorder {
    /// Records nothing in a simulation, which has no console.
    pub(crate) fn start(services: &Arc<Services>) -> Self {
        let env = services.broker.env();
        if !env.is_simulated() {
            services.note(Happening::Started);
        }
        Self(env.start_restarting_job(Job::ConsoleHistory, Arc::clone(services), record))
    }
}

async fn record(services: Arc<Services>) {
    if !services.broker.env().is_simulated() {
        join(samples::record(&services), events::record(&services)).await;
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.0.abort();
    }
}
