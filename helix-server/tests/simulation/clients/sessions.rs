//! A user of the console's single sign-on behind a load balancer. A sign-in and a logout that have succeeded
//! hold on every node.

use std::sync::{Arc, Weak};
use std::time::Duration;

use helix_api::handlers::Services;
use helix_console::SimulatedSessions;
use helix_platform::watch;

use super::call::{Connection, Nodes};
use crate::witness::Path;

const PAUSE: Duration = Duration::from_millis(200);

struct Browser {
    nodes: Nodes,
    /// What each process knows of its lease.
    views: Vec<(Weak<Services>, Arc<SimulatedSessions>)>,
}

impl Browser {
    async fn counts(&mut self, node: &Connection, key: [u8; 32]) -> Option<bool> {
        if !self.views.iter().any(|(process, _)| process.ptr_eq(&node.process)) {
            self.views.push((node.process.clone(), Arc::default()));
        }
        let (_, view) = self.views.iter().find(|(process, _)| process.ptr_eq(&node.process))?;
        node.inside(async |services| view.counts(&services, key).await).await
    }

    /// Asks a few nodes at once after a change.
    async fn expect(&mut self, key: [u8; 32], should_count: bool) {
        for _ in 0..3 {
            let Some(node) = self.nodes.connect_to_any() else { return };
            match self.counts(&node, key).await {
                Some(counts) if counts != should_count => {
                    let change = if should_count { "sign-in" } else { "logout" };
                    self.nodes.witness().report_violation(format!("a node ignores a {change}"));
                }
                Some(false) => self.nodes.witness().reach(Path::LoggedOut),
                _ => {}
            }
        }
    }

    /// `may_lose` tells whether a forced recovery may end sessions.
    async fn visit(&mut self, key: [u8; 32], may_lose: bool) -> Option<()> {
        let begin = async |services: Arc<Services>| SimulatedSessions::begin(&services, key).await;
        self.nodes.connect_to_any()?.inside(begin).await?;
        if may_lose {
            self.counts(&self.nodes.connect_to_any()?, key).await;
        } else {
            self.expect(key, true).await;
        }
        let end = async |services: Arc<Services>| SimulatedSessions::end(&services, key).await;
        self.nodes.connect_to_any()?.inside(end).await?;
        self.expect(key, false).await;
        Some(())
    }
}

/// Signs in and out until `stop` is true.
pub(crate) async fn run(nodes: Nodes, may_lose: bool, stop: watch::Receiver<bool>) {
    let mut browser = Browser { nodes, views: Vec::new() };
    for number in (0_u64..).take_while(|_| !stop.get()) {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&number.to_le_bytes());
        browser.visit(key, may_lose).await;
        tokio::time::sleep(PAUSE).await;
    }
}
