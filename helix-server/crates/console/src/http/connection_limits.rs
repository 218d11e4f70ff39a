//! Applies the limits for Kafka clients to the console and the schema registry.
//!
//! A ban refuses requests, not connections: probes and scrapers use the same port.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use helix_platform::config::BrokerConfig;
use helix_platform::ops::http::{Caller, Origin};

use super::question;
use super::refusal::Refusal;
use crate::Console;

/// Why an address may have no connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ban {
    /// Its own limit or quota is 0.
    Named,
    /// Only other addresses are allowed.
    Unlisted,
}

impl Console {
    /// Reads the limits in force: those of the node's file, until the node has joined its cluster.
    pub(crate) fn connection_limits<T>(&self, read: impl FnOnce(&BrokerConfig) -> T) -> T {
        match self.services.get().and_then(Weak::upgrade) {
            Some(services) => read(&services.broker.config()),
            None => read(&self.config.broker),
        }
    }

    /// These routes, for all but banned addresses.
    pub fn without_banned(self: &Arc<Self>, routes: Router) -> Router {
        routes.layer(from_fn_with_state(Arc::clone(self), refuse_banned))
    }

    /// Refuses an address that may have no Kafka connection.
    pub(super) async fn check_address(&self, from: SocketAddr) -> Result<(), Refusal> {
        self.ban(from).await.map_or(Ok(()), |_| Err(refusal(from)))
    }

    /// A list of the allowed Kafka clients seldom has the scraper, so only a ban by name keeps one out.
    pub(crate) async fn check_scraper(&self, from: SocketAddr) -> Result<(), Refusal> {
        if self.ban(from).await == Some(Ban::Named) { Err(refusal(from)) } else { Ok(()) }
    }

    async fn ban(&self, from: SocketAddr) -> Option<Ban> {
        let address = from.ip().to_canonical();
        let image = self.services.get().and_then(Weak::upgrade).map(|it| it.broker.image());
        let quotas = image.as_ref().map(|it| it.quotas()).filter(|it| it.bans(&address.to_string()));
        let by_quota = quotas.map(|it| if it.names(address) { Ban::Named } else { Ban::Unlisted });
        let bans = self.connection_limits(|it| {
            it.bans_addresses().then(|| (it.max_connections_per_ip, it.max_connections_overrides.clone()))
        });
        let Some((per_ip, overrides)) = bans else {
            return by_quota;
        };
        let own = self.address_limits.lock().await.own(address, &overrides).await;
        match own {
            Some(0) => Some(Ban::Named),
            None if per_ip == 0 => by_quota.or(Some(Ban::Unlisted)),
            _ => by_quota,
        }
    }
}

fn refusal(from: SocketAddr) -> Refusal {
    Refusal::denied(format!(
        "{} may not connect: ask an administrator to check max.connections.per.ip, its overrides, and the \
         quota connection_creation_rate",
        from.ip().to_canonical()
    ))
}

async fn refuse_banned(
    State(console): State<Arc<Console>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    request: Request,
    next: Next,
) -> Response {
    if let Origin::Network(from) = caller.origin
        && let Err(refusal) = console.check_address(from).await
    {
        question::skip(&mut request.into_body()).await;
        return refusal.into_response();
    }
    next.run(request).await
}
