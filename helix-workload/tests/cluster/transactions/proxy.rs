//! Proxies between clients and nodes, which can hold back an EndTxn.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use helix_workload::cluster::{Cluster, DEADLINE};
use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The position of a request's API key, after its length.
const API_KEY_AT: usize = 4;
/// The position of the error code in a response to EndTxn 3 or later: after length, correlation id, tags and
/// throttle time.
const ERROR_CODE_AT: usize = 13;

type Trap = Arc<Mutex<Option<oneshot::Sender<HeldEnd>>>>;

/// One proxy for each node. They run until the process ends.
pub(crate) struct Proxies {
    addresses: Vec<String>,
    trap: Trap,
}

/// An EndTxn that its node has not got yet. Its client's connection is closed.
pub(crate) struct HeldEnd {
    pub(crate) node: u32,
    request: Vec<u8>,
    to_node: TcpStream,
}

impl HeldEnd {
    /// Sends the request on its original connection. Returns the error code, which no client gets; `None` if
    /// the node closes the connection instead.
    pub(crate) fn deliver(mut self) -> io::Result<Option<i16>> {
        self.to_node.set_read_timeout(Some(DEADLINE))?;
        self.to_node.write_all(&self.request)?;
        match read_frame(&mut self.to_node) {
            Ok(response) => Ok(Some(i16_at(&response, ERROR_CODE_AT))),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl Proxies {
    /// Makes the nodes advertise the proxies from their next start on.
    pub(crate) fn start(cluster: &mut Cluster) -> io::Result<Self> {
        let mut proxies = Self { addresses: Vec::new(), trap: Trap::default() };
        for node in cluster.ids() {
            let listener = TcpListener::bind("127.0.0.1:0")?;
            let (address, target) = (listener.local_addr()?.to_string(), cluster.kafka_address(node));
            let settings = [("listeners", &target), ("advertised.listeners", &address)];
            cluster.set_settings(
                node,
                settings.map(|(name, at)| (name.into(), format!("PLAINTEXT://{at}"))).into(),
            );
            let trap = Arc::clone(&proxies.trap);
            thread::spawn(move || {
                for client in listener.incoming().flatten() {
                    let (target, trap) = (target.clone(), Arc::clone(&trap));
                    thread::spawn(move || forward(client, node, &target, &trap));
                }
            });
            proxies.addresses.push(address);
        }
        Ok(proxies)
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.addresses.join(",")
    }

    /// Holds back the next EndTxn of any client.
    pub(crate) fn hold_next_end(&self) -> oneshot::Receiver<HeldEnd> {
        let (sender, receiver) = oneshot::channel();
        *self.trap.lock() = Some(sender);
        receiver
    }
}

/// Passes on one request and its response at a time, until either side closes its connection.
fn forward(mut client: TcpStream, node: u32, target: &str, trap: &Trap) -> io::Result<()> {
    let mut to_node = TcpStream::connect(target)?;
    loop {
        let request = read_frame(&mut client)?;
        let is_end = i16_at(&request, API_KEY_AT) == ApiKey::EndTxn as i16;
        if let Some(test) = trap.lock().take_if(|_| is_end) {
            return test
                .send(HeldEnd { node, request, to_node })
                .map_err(|_| io::ErrorKind::BrokenPipe.into());
        }
        to_node.write_all(&request)?;
        client.write_all(&read_frame(&mut to_node)?)?;
    }
}

/// Reads a request or a response, with its length.
fn read_frame(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    frame.resize(length.len() + u32::from_be_bytes(length) as usize, 0);
    socket.read_exact(&mut frame[length.len()..])?;
    Ok(frame)
}

fn i16_at(frame: &[u8], at: usize) -> i16 {
    i16::from_be_bytes([frame[at], frame[at + 1]])
}
