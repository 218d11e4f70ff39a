//! A connection to one node of either cluster, which is opened when it is needed.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::rc::Rc;

use helix_kafka::wire::guard::responses::Guarded;
use helix_platform::config::HostPort;
use kafka_protocol::protocol::StrBytes;

use crate::client::connection::Connection;
use crate::client::connection::settings::Settings;
use crate::client::error::check;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Source,
    Helix,
    /// The cluster of `backup run`.
    Saved,
}

impl Side {
    const fn name(self) -> &'static str {
        match self {
            Self::Source => "the source",
            Self::Helix => "the destination",
            Self::Saved => "the cluster",
        }
    }

    /// An error of this cluster, with the flags that concern it.
    pub(crate) fn says(self, error: impl Display) -> String {
        let text = format!("{}: {error}", self.name());
        let flags = [
            ("--bootstrap", "--source"),
            ("--command-config", "--source-config"),
            ("HELIX_PASSWORD", "HELIX_SOURCE_PASSWORD"),
            ("HELIX_TOKEN", "HELIX_SOURCE_TOKEN"),
        ];
        flags
            .into_iter()
            .filter(|_| self == Self::Source)
            .fold(text, |text, (usual, own)| text.replace(usual, own))
    }

    pub(crate) fn check(self, code: i16, explanation: Option<&StrBytes>) -> Result<(), String> {
        check(self.name(), code, explanation).map_err(|error| error.to_string())
    }
}

pub(crate) struct Link {
    pub(super) side: Side,
    pub(super) address: HostPort,
    settings: Rc<Settings>,
    connection: Option<Connection>,
    /// How often it has connected.
    pub(super) connections: u64,
}

impl Link {
    pub(super) const fn new(side: Side, address: HostPort, settings: Rc<Settings>) -> Self {
        Self { side, address, settings, connection: None, connections: 0 }
    }

    /// Sends a request, again if the node has closed an old connection.
    pub(super) async fn call<R: Guarded>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, String> {
        loop {
            let (mut connection, is_old) = match self.connection.take() {
                Some(connection) => (connection, true),
                None => (self.connect().await?, false),
            };
            match connection.call(request, versions.clone()).await {
                Err(_) if is_old => {}
                outcome => {
                    return outcome
                        .inspect(|_| self.connection = Some(connection))
                        .map_err(|it| self.side.says(it));
                }
            }
        }
    }

    async fn connect(&mut self) -> Result<Connection, String> {
        self.connections += 1;
        Connection::open(&self.address, &self.settings).await.map_err(|error| self.side.says(error))
    }
}
