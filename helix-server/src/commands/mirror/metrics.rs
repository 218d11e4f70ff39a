//! The metrics of a running copier.

use std::sync::Arc;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::summary::{count, lag, unpromoted};
use crate::commands::time::now_ms;
use crate::config::HostPort;
use crate::mirror::survey::{State, Survey};

#[derive(Clone, Default)]
pub(super) struct Metrics {
    text: Arc<Mutex<String>>,
}

impl Metrics {
    /// Returns only if that fails.
    pub(super) async fn serve(self, address: Option<&HostPort>) -> String {
        let Some(address) = address else { return std::future::pending().await };
        let scrape = async move || ([(CONTENT_TYPE, "text/plain; version=0.0.4")], self.text.lock().clone());
        let served = async {
            axum::serve(
                TcpListener::bind((address.host.as_str(), address.port)).await?,
                Router::new().route("/metrics", get(scrape)),
            )
            .await
        };
        let reason = served.await.err().map(|error| error.to_string()).unwrap_or_default();
        format!("can't serve metrics on {address}: {reason}; choose another --metrics-listen")
    }

    /// What is unknown has no sample.
    pub(super) fn set(&self, survey: Option<&Survey>, errors: usize, copied_bytes: u64) {
        let one = |value: Option<i64>| Vec::from_iter(value.map(|value| (String::new(), value)));
        let states = survey.iter().flat_map(|survey| {
            State::ALL.map(|it| (format!("{{state=\"{}\"}}", it.word()), count(survey, it) as i64))
        });
        let stranded = survey.and_then(|survey| {
            let promoted = || survey.values().filter(|line| line.state == State::Promoted);
            lag(promoted()).or(lag(promoted().filter(|line| line.lag().is_some())).filter(|known| *known > 0))
        });
        let families = [
            ("partitions", "Partitions of mirrors in each state.", states.collect()),
            (
                "lag_offsets",
                "Offsets that the mirrors lack.",
                one(survey.and_then(|survey| lag(unpromoted(survey)))),
            ),
            ("stranded_offsets", "Offsets that only the sources of promoted topics have.", one(stranded)),
            ("errors", "Errors in the last check; the log has them.", one(Some(errors as i64))),
            (
                "copied_bytes_total",
                "Bytes of batches that this process has copied.",
                one(Some(copied_bytes as i64)),
            ),
            ("checked_timestamp_seconds", "When these figures were taken.", one(Some(now_ms() / 1000))),
        ];
        let mut text = String::new();
        for (name, help, samples) in families {
            let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
            text += &format!("# HELP helix_mirror_{name} {help}\n# TYPE helix_mirror_{name} {kind}\n");
            text.extend(
                samples.iter().map(|(labels, value)| format!("helix_mirror_{name}{labels} {value}\n")),
            );
        }
        *self.text.lock() = text;
    }
}
