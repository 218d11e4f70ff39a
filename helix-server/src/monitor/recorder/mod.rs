//! Fills the node's journal, from which the console shows the past hour.

mod events;
mod samples;
mod stalls;

use std::sync::Arc;

use futures_util::future::join;

use crate::api::Services;
use crate::env::Task;

/// Records until this is dropped.
pub(crate) struct Recorder(Task<()>);

impl Recorder {
    /// `None` in a simulation, which has no console.
    pub(crate) fn start(services: &Arc<Services>) -> Option<Self> {
        let (env, services) = (services.broker.env(), Arc::clone(services));
        let record = async move {
            join(samples::record(&services), events::record(&services)).await;
        };
        (!env.is_simulated()).then(|| Self(env.spawn(record)))
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.0.abort();
    }
}
