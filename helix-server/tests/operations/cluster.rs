//! Nodes in processes of their own, which reach each other through relays that a test can cut.

use std::collections::BTreeSet;
use std::process::{Child, Stdio};

use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::client::Client;
use crate::program::program;
use crate::support::node::{free_address, metric_of, until};

/// The ends of a link, the lower id first.
type Link = [i32; 2];

pub(crate) struct Node {
    /// For two listeners, which `{0}` and `{1}` in settings stand for.
    pub(crate) addresses: [String; 2],
    http: String,
    process: Child,
}

impl Node {
    pub(crate) async fn client(&self) -> Client {
        Client::of(&self.addresses[0]).await
    }

    pub(crate) async fn is_ready(&self) -> Option<bool> {
        let mut connection = TcpStream::connect(&self.http).await.ok()?;
        connection.write_all(b"GET /health/ready HTTP/1.0\r\n\r\n").await.ok()?;
        let mut answer = String::new();
        connection.read_to_string(&mut answer).await.ok()?;
        Some(answer.split(' ').nth(1)? == "200")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

pub(crate) struct Cluster {
    /// Their ids begin at 0.
    pub(crate) nodes: Vec<Node>,
    cut: watch::Sender<BTreeSet<Link>>,
    _files: TempDir,
}

impl Cluster {
    /// Starts a node for each line of settings, which spaces separate, and waits until all know each other.
    pub(crate) async fn start(settings: &[&str]) -> Self {
        let (files, cut) = (tempfile::tempdir().unwrap(), watch::Sender::default());
        let peer_addresses: Vec<String> = settings.iter().map(|_| free_address()).collect();
        let mut nodes = Vec::new();
        for (id, settings) in (0..).zip(settings) {
            let mut peers = Vec::new();
            for (other, address) in (0..).zip(&peer_addresses) {
                let link = [id.min(other), id.max(other)];
                let way = if other == id { address.clone() } else { relay(address, link, &cut).await };
                peers.push(format!("{other}@{way}"));
            }
            let (addresses, http) = ([free_address(), free_address()], free_address());
            let mut command = program(&["--node-id", &id.to_string(), "--peers", &peers.join(",")]);
            command.args(["--http-listen", &http, "--set", "helix.wal.segment.bytes=8MiB"]);
            for setting in settings.replace("{0}", &addresses[0]).replace("{1}", &addresses[1]).split(' ') {
                command.args(["--set", setting]);
            }
            command.arg("--data-dir").arg(files.path().join(id.to_string())).stderr(Stdio::null());
            nodes.push(Node { addresses, http, process: command.spawn().unwrap() });
        }
        for node in &nodes {
            until("a ready node", async || node.is_ready().await?.then_some(())).await;
            let level =
                async || metric_of(&node.http, "helix_version_level").await.filter(|level| *level >= 4.0);
            until("the feature level", level).await;
        }
        Self { nodes, cut, _files: files }
    }

    /// Cuts these links, and mends all others.
    pub(crate) fn cut(&self, links: &[Link]) {
        self.cut.send_replace(links.iter().map(|[a, b]| [*a.min(b), *a.max(b)]).collect());
    }
}

/// Passes connections on to `target` while the link is not cut. Returns its own address.
async fn relay(target: &str, link: Link, cut: &watch::Sender<BTreeSet<Link>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, target, cut) = (listener.local_addr().unwrap(), target.to_owned(), cut.subscribe());
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let (target, mut cut) = (target.clone(), cut.clone());
            tokio::spawn(async move {
                let passing = async {
                    let mut far = TcpStream::connect(target).await?;
                    near.set_nodelay(true).and(far.set_nodelay(true))?;
                    copy_bidirectional(&mut near, &mut far).await
                };
                tokio::select! {
                    biased;
                    _ = cut.wait_for(|cut| cut.contains(&link)) => {}
                    _ = passing => {}
                }
            });
        }
    });
    address.to_string()
}
