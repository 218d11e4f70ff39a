//! `--dev`, as the tests of applications use it.

use std::io::{BufRead, BufReader};
use std::path::Path;

use serde_json::Value;

use super::program::outcome;
use crate::support::node::until;
use crate::support::process::{Process, program};

fn start(temporary: &Path) -> (Process, Value) {
    let (printed, stdout) = std::io::pipe().unwrap();
    let terminal = std::fs::File::open("/dev/ptmx").unwrap();
    let node = Process::start(
        program(&["--dev", "--listen", "127.0.0.1:0"])
            .env("TMPDIR", temporary)
            .stdin(terminal)
            .stdout(stdout),
    );
    (node, serde_json::from_str(&BufReader::new(printed).lines().next().unwrap().unwrap()).unwrap())
}

fn get(url: &Value, path: &str) -> String {
    let address = url.as_str().unwrap().strip_prefix("http://").unwrap();
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    std::io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
    std::io::read_to_string(stream).unwrap().split_once("\r\n\r\n").unwrap().1.trim().to_owned()
}

#[test]
fn nodes_run_side_by_side_and_leave_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let nodes = [(); 2].map(|()| {
        let (node, at) = start(temporary.path());
        assert_eq!(get(&at["http"], "/health/ready"), r#"{"status":"ready"}"#);
        assert_eq!(get(&at["registry"], "/subjects"), "[]");
        let (created, text) =
            outcome(&mut program(&["topics", "create", "orders", "-b", at["kafka"].as_str().unwrap()]));
        assert!(created, "{text}");
        node
    });
    for (node, left) in nodes.into_iter().zip([1, 0]) {
        assert_eq!(node.log(), "");
        node.stop();
        assert_eq!(temporary.path().read_dir().unwrap().count(), left);
    }
}

#[tokio::test]
async fn a_node_ends_with_its_terminal() {
    let temporary = tempfile::tempdir().unwrap();
    let (node, _) = start(temporary.path());
    node.signal(rustix::process::Signal::HUP);
    until("the end", async || temporary.path().read_dir().unwrap().next().is_none().then_some(())).await;
}

#[test]
fn the_settings_of_a_lasting_node_are_refused() {
    for (variable, value) in
        [("HELIX_DATA_DIR", "data"), ("HELIX_LOG_DIRS", "data"), ("HELIX_PEERS", "1@127.0.0.1:1")]
    {
        let (is_valid, text) = outcome(program(&["check", "--dev"]).env(variable, value));
        assert!(!is_valid && text.contains(&format!("{variable}: --dev runs a single node")), "{text}");
    }
}

#[test]
fn its_defaults_override_only_those_of_the_image() {
    let variables = [
        ("HELIX_IMAGE_DATA_DIR", "/data"),
        ("HELIX_IMAGE_LISTEN", "0.0.0.0:9092"),
        ("HELIX_LOG_LEVEL", "info"),
    ];
    let (_, text) = outcome(program(&["check", "--dev"]).envs(variables));
    for value in [
        "/helix-dev-",
        "advertise = 127.0.0.1:9092 ",
        "registry.listen = 0.0.0.0:8081 ",
        "log-level = info ",
        "rebalance.delay.ms = 0 ",
    ] {
        assert!(text.contains(value), "{value} in {text}");
    }
}
