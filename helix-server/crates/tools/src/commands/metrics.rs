//! Serves the metrics of a command that keeps running.

use std::sync::Arc;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use helix_platform::config::HostPort;
use parking_lot::Mutex;
use tokio::net::TcpListener;

/// A name, its help, and samples with their labels.
pub(super) type Family = (&'static str, &'static str, Vec<(String, i64)>);

/// What is unknown has no sample.
pub(super) fn one(value: Option<i64>) -> Vec<(String, i64)> {
    value.map(|value| (String::new(), value)).into_iter().collect()
}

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

    pub(super) fn set<'a>(&self, command: &str, families: impl IntoIterator<Item = &'a Family>) {
        let mut text = String::new();
        for (name, help, samples) in families {
            let name = format!("helix_{command}_{name}");
            let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
            text += &format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
            text.extend(samples.iter().map(|(labels, value)| format!("{name}{labels} {value}\n")));
        }
        *self.text.lock() = text;
    }
}
