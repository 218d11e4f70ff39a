//! Nodes in processes of their own, which reach each other through relays that a test can cut.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::client::Client;
use crate::support::http::get;
use crate::support::node::{connect, free_address, until};
use crate::support::process::{Process, program};

/// The ends of a link, the lower id first.
type Link = [i32; 2];

pub(crate) struct Node {
    /// For two listeners, which `{0}` and `{1}` in settings stand for.
    pub(crate) addresses: [String; 2],
    http: String,
    /// The arguments of the program, without the data directory.
    arguments: Vec<String>,
    process: Process,
}

/// The file beside the data directories that nodes preload, if it exists.
const PRELOAD: &str = "preload.so";

fn spawn(arguments: &[String], directory: &Path) -> Process {
    let mut command = program(&[]);
    command
        .envs(Some(directory.with_file_name(PRELOAD)).filter(|it| it.exists()).map(|it| ("LD_PRELOAD", it)));
    Process::start(command.args(arguments).arg("--data-dir").arg(directory))
}

impl Node {
    pub(crate) async fn client(&self) -> Client {
        Client { connection: connect(&self.addresses[0]).await }
    }

    /// Runs `helix-server recover` with these arguments. Returns whether it succeeds, and its output.
    pub(crate) async fn recover(&self, arguments: &[&str]) -> (bool, String) {
        self.run(&[&["recover"], arguments].concat()).await
    }

    /// The same for any command that takes `--http`.
    pub(crate) async fn run(&self, arguments: &[&str]) -> (bool, String) {
        let mut command = program(&[arguments, &["--http", &self.http]].concat());
        let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
        (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    pub(crate) async fn can_stop(&self) -> Option<String> {
        Some(get(TcpStream::connect(&self.http).await.ok()?, "/health/can-stop").await?.body)
    }

    pub(crate) async fn is_ready(&self) -> Option<bool> {
        Some(get(TcpStream::connect(&self.http).await.ok()?, "/health/ready").await?.status == 200)
    }
}

pub(crate) struct Cluster {
    /// Their ids begin at 0.
    pub(crate) nodes: Vec<Node>,
    cut: watch::Sender<BTreeSet<Link>>,
    files: TempDir,
}

impl Cluster {
    /// Starts a node for each line of settings, which spaces separate, and waits until all know each other.
    pub(crate) async fn start(settings: &[&str]) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), "127.0.0.1", settings).await
    }

    /// The same for nodes that know each other by a name whose look-up takes two seconds.
    pub(crate) async fn with_slow_names(settings: &[&str]) -> Self {
        let files = tempfile::tempdir().unwrap();
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/operations/slow_names.c");
        let compiled = Command::new("cc")
            .args(["-shared", "-fPIC", source, "-ldl", "-o"])
            .arg(files.path().join(PRELOAD))
            .status();
        assert!(compiled.unwrap().success());
        Self::start_in(files, "slow.test", settings).await
    }

    async fn start_in(files: TempDir, host: &str, settings: &[&str]) -> Self {
        let cut = watch::Sender::default();
        let peer_addresses: Vec<String> = settings.iter().map(|_| free_address()).collect();
        let mut nodes = Vec::new();
        for (id, settings) in (0..).zip(settings) {
            let mut peers = Vec::new();
            for (other, address) in (0..).zip(&peer_addresses) {
                let link = [id.min(other), id.max(other)];
                let way = if other == id {
                    address.clone()
                } else {
                    relay(address, link, &cut).await.replace("127.0.0.1", host)
                };
                peers.push(format!("{other}@{way}"));
            }
            let (addresses, http) = ([free_address(), free_address()], free_address());
            let flags = format!("--node-id {id} --peers {} --http-listen {http}", peers.join(","));
            let settings = settings.replace("{0}", &addresses[0]).replace("{1}", &addresses[1]);
            let settings = settings.split(' ').chain(["helix.wal.segment.bytes=8MiB"]);
            let arguments = flags.split(' ').chain(settings.flat_map(|setting| ["--set", setting]));
            let arguments: Vec<String> = arguments.map(str::to_owned).collect();
            let process = spawn(&arguments, &files.path().join(format!("{id}-first")));
            nodes.push(Node { addresses, http, arguments, process });
        }
        for node in &nodes {
            until("a ready node", async || node.is_ready().await?.then_some(())).await;
        }
        Self { nodes, cut, files }
    }

    pub(crate) fn kill(&mut self, id: usize) {
        self.nodes[id].process.kill();
    }

    /// Kills a node and starts it with the disk of this name. It began with the disk `first`.
    pub(crate) fn mount(&mut self, id: usize, disk: &str) {
        self.kill(id);
        let node = &mut self.nodes[id];
        node.process = spawn(&node.arguments, &self.files.path().join(format!("{id}-{disk}")));
    }

    /// Cuts these links, and restores all others.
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
