//! Fills the node's journal, from which the console shows the past hour.

mod events;
mod samples;
mod stalls;

use std::sync::Arc;

use futures_util::future::join;
use helix_platform::env::{Job, Task};
use helix_platform::ops::journal::Happening;

use crate::handlers::Services;

/// Records until this is dropped.
pub struct Recorder(Task<()>);

impl Recorder {
    /// Records nothing in a simulation, which has no console.
    pub fn start(services: &Arc<Services>) -> Self {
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
