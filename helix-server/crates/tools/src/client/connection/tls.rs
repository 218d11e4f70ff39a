//! TLS of clients: whom they trust, and the certificate that they show.

use std::path::Path;

use helix_platform::secrets;
use helix_platform::security::tls;
use helix_platform::security::tls::stores::StorePasswords;
use helix_platform::security::tls::truststore::{Truststore, system_authorities};
use helix_platform::security::tls::{certificate_advice, pem};
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, ClientConfig, Error};

use super::settings::Properties;
use crate::client::error::ClientError;

/// The configuration of encrypted connections and the authorities that the properties name, if TLS is needed.
pub(super) fn client_config(
    properties: &mut Properties,
    is_needed: bool,
) -> Result<Option<(ClientConfig, Vec<CertificateDer<'static>>)>, ClientError> {
    // Each part has Java's names, then those of librdkafka.
    let trusted = Store::take(
        properties,
        ["ssl.truststore.certificates", "ssl.ca.pem"],
        ["ssl.truststore.location", "ssl.ca.location"],
    );
    let chain = Store::take(
        properties,
        ["ssl.keystore.certificate.chain", "ssl.certificate.pem"],
        ["ssl.keystore.location", "ssl.certificate.location"],
    );
    let key = Store::take(properties, ["ssl.keystore.key", "ssl.key.pem"], ["ssl.key.location"]);
    let [key_store, of_key, trust_store] =
        ["ssl.keystore.password", "ssl.key.password", "ssl.truststore.password"]
            .map(|name| properties.take(name).map(|password| password.trim().to_owned()));
    let passwords = StorePasswords { prefix: "", key_store, key: of_key, trust_store };
    // Java checks the broker's name unless this is set to nothing.
    let checks_names = properties.take_set("ssl.endpoint.identification.algorithm") != Some(String::new());
    if !is_needed {
        return Ok(None);
    }
    let provider = tls::provider(&[]);
    let authorities = trusted.map(|store| store.authorities(&passwords)).transpose()?;
    let verifier = truststore(authorities.clone())?.for_servers(checks_names);
    let usage = |error: &dyn std::fmt::Display| ClientError::Usage(format!("TLS: {error}"));
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| usage(&error))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let config = match &chain {
        None => builder.with_no_client_auth(),
        Some(chain) => {
            let store = key.as_ref().unwrap_or(chain);
            let (with_chain, with_key) = (chain.read("tls.crt")?, store.read("tls.key")?);
            let opened =
                passwords.open_key_store(&with_key).map_err(|error| store.error(&error.to_string()))?;
            let certificates =
                chain.certificates(if with_chain == with_key { &opened } else { &with_chain })?;
            let key = pem::private_key(&opened).map_err(|reason| store.error(reason))?;
            let config = builder.with_client_auth_cert(certificates, key);
            config.map_err(|error| chain.error(&certificate_advice::explained(&error)))?
        }
    };
    Ok(Some((config, authorities.unwrap_or_default())))
}

/// PEM in a property, or the file or folder that a property names.
struct Store {
    property: &'static str,
    value: String,
    is_inline: bool,
}

impl Store {
    fn take<const N: usize>(
        properties: &mut Properties,
        inline: [&'static str; 2],
        locations: [&'static str; N],
    ) -> Option<Self> {
        let names = inline.map(|name| (name, true)).into_iter().chain(locations.map(|name| (name, false)));
        let taken = names.filter_map(|(property, is_inline)| {
            Some(Self { property, value: properties.take(property)?, is_inline })
        });
        // The later ones are taken too, so that they don't count as unknown.
        taken.reduce(|first, _| first)
    }

    fn error(&self, reason: &str) -> ClientError {
        ClientError::Usage(secrets::hidden_in(&format!("{}: {reason}", self.property)))
    }

    /// `name` is that of the file in a folder.
    fn read(&self, name: &str) -> Result<Vec<u8>, ClientError> {
        if self.is_inline {
            return Ok(self.value.clone().into_bytes());
        }
        let file = tls::within(Path::new(&self.value), name);
        std::fs::read(&file).map_err(|error| self.error(&format!("can't read {}: {error}", file.display())))
    }

    fn authorities(&self, passwords: &StorePasswords) -> Result<Vec<CertificateDer<'static>>, ClientError> {
        let opened = passwords.open_trust_store(&self.read("ca.crt")?);
        self.certificates(&opened.map_err(|error| self.error(&error.to_string()))?)
    }

    fn certificates(&self, text: &[u8]) -> Result<Vec<CertificateDer<'static>>, ClientError> {
        let found = Some(pem::certificates(text)).filter(|found| !found.is_empty());
        found.ok_or_else(|| self.error("it has no certificate in PEM, JKS or PKCS#12"))
    }
}

/// These authorities, or else those of this machine.
fn truststore(authorities: Option<Vec<CertificateDer<'static>>>) -> Result<Truststore, ClientError> {
    let store = Truststore::of_readable(authorities.unwrap_or_else(system_authorities));
    if store.is_empty() {
        let text =
            "there is no authority to trust: set ssl.truststore.location to a truststore or a PEM file";
        return Err(ClientError::Usage(text.to_owned()));
    }
    Ok(store)
}

/// The error of TLS behind an error of the connection.
pub(super) fn cause(error: &std::io::Error) -> Option<&Error> {
    error.get_ref().and_then(|inner| inner.downcast_ref::<Error>())
}

/// What to do about a failed handshake.
pub(super) fn explain(error: &std::io::Error) -> String {
    if let Some(advice) = cause(error).and_then(certificate_advice::of) {
        return advice;
    }
    let hint = match cause(error) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "its authority is not trusted: set ssl.truststore.location to a truststore or PEM file with that authority"
        }
        Some(Error::InvalidMessage(_)) => {
            "this port does not speak TLS: set security.protocol to PLAINTEXT or SASL_PLAINTEXT"
        }
        Some(Error::AlertReceived(_)) => {
            "it refuses the connection; it may want a client certificate (ssl.keystore.location), or its log says what is wrong with yours"
        }
        None if error.kind() == std::io::ErrorKind::UnexpectedEof => {
            "it closed the connection; does this port use TLS?"
        }
        _ => "check the certificates",
    };
    format!("{error}; {hint}")
}
