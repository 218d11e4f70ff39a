//! TLS: certificates, keys and their stores, and the users that certificates name.
//!
//! This file has the certificates of a listener. Their files are read again while the node runs.

pub mod certificate;
pub mod certificate_advice;
pub mod peer_tls;
pub mod pem;
pub mod principal_rules;
pub mod stores;
pub mod subject;
pub mod truststore;
#[cfg(test)]
mod truststore_tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use arc_swap::ArcSwap;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};
use thiserror::Error;
use x509_cert::certificate::{CertificateInner, Raw, Version};
use x509_cert::der::Decode;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::ext::pkix::ExtendedKeyUsage;

use self::certificate::SERVER_AUTH;
use self::certificate_advice::{REISSUE, explained};
use self::stores::StorePasswords;
use self::subject::Subject;
use self::truststore::Truststore;
use crate::config::access::listeners::{ClientAuth, TlsFiles};
use crate::secrets;

/// How much the clock of an authority may be ahead.
const CLOCK_SKEW_S: u64 = 300;
const ANY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

/// The files of a TLS listener can't be used.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file can't be read.
    #[error("can't read {}: {source}", secrets::hidden_in(&path.display().to_string()))]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A file lacks something.
    #[error("{} has no {what} in PEM", path.display())]
    Missing {
        /// The file.
        path: PathBuf,
        /// What it lacks.
        what: &'static str,
    },
    /// The certificate has expired.
    #[error("the certificate in {} has expired: replace it", path.display())]
    Expired {
        /// The file.
        path: PathBuf,
    },
    /// Certificates and key don't fit together, or not to TLS.
    #[error("can't use the certificates in {}: {reason}", path.display())]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

/// The contents of all files.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) certificates: Vec<u8>,
    key: Vec<u8>,
    authorities: Option<Vec<u8>>,
}

impl Contents {
    /// The same contents as PEM without encryption.
    fn opened(&self, files: &TlsFiles, passwords: &StorePasswords) -> Result<Self, TlsError> {
        let key = passwords.open_key_store(&self.key);
        let key = key.map_err(|error| unusable(&within(&files.key_store, "tls.key"), &error))?;
        // Only a folder has the certificates in a file of their own.
        let certificates = if self.certificates == self.key { &key } else { &self.certificates }.clone();
        let authorities = match (&self.authorities, &files.trust_store) {
            (Some(store), Some(path)) if files.client_auth != ClientAuth::None => {
                let opened = passwords.open_trust_store(store);
                Some(opened.map_err(|error| unusable(&within(path, "ca.crt"), &error))?)
            }
            _ => None,
        };
        Ok(Self { certificates, key, authorities })
    }
}

/// Makes configurations from the contents of files, at a time in seconds since 1970.
type Make<T> = dyn Fn(&TlsFiles, &Contents, u64) -> Result<T, TlsError> + Send + Sync;

/// Configurations of TLS that follow their files.
pub(super) struct Followed<T> {
    files: TlsFiles,
    make: Box<Make<T>>,
    made: ArcSwap<(Contents, T)>,
}

impl<T> fmt::Debug for Followed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.fmt(f)
    }
}

impl<T> Followed<T> {
    pub(super) fn open(
        files: TlsFiles,
        passwords: StorePasswords,
        now_s: u64,
        make: impl Fn(&TlsFiles, &Contents, u64) -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        // Opening is slow on purpose, so a reload compares the files as they are stored.
        let make = move |files: &TlsFiles, stored: &Contents, now_s| {
            make(files, &stored.opened(files, &passwords)?, now_s)
        };
        let contents = read(&files)?;
        let made = make(&files, &contents, now_s)?;
        Ok(Self { files, make: Box::new(make), made: ArcSwap::from_pointee((contents, made)) })
    }

    /// Reads a part of what is in force.
    pub(super) fn get<P>(&self, part: impl FnOnce(&T) -> P) -> P {
        part(&self.made.load().1)
    }

    /// Reads the files again. After an error, the earlier ones stay in force. Returns whether they changed.
    pub(super) fn reload(&self, now_s: u64) -> Result<bool, TlsError> {
        let contents = read(&self.files)?;
        if self.made.load().0 == contents {
            return Ok(false);
        }
        let made = (self.make)(&self.files, &contents, now_s)?;
        self.made.store(Arc::new((contents, made)));
        Ok(true)
    }
}

/// What a listener makes of its files.
struct Served {
    config: Arc<ServerConfig>,
    /// When its certificate expires, in seconds since 1970.
    expires_s: u64,
    /// The subjects of the certificates in its truststore that are no authorities.
    non_authorities: Vec<String>,
}

/// The certificate of a listener, and how it checks those of clients.
#[derive(Debug)]
pub struct TlsIdentity(Followed<Served>);

impl TlsIdentity {
    /// Reads the files.
    ///
    /// # Errors
    /// If one can't be read, or they can't be used. An expired certificate is an error too.
    pub(super) fn open(files: TlsFiles, passwords: StorePasswords, now_s: u64) -> Result<Self, TlsError> {
        let make = |files: &TlsFiles, contents: &Contents, now_s| -> Result<Served, TlsError> {
            let (config, expires_s) = server_config(files, contents, now_s)?;
            let store = contents.authorities.as_ref().map(|_| truststore(files, contents)).transpose()?;
            let listed = store.iter().flat_map(Truststore::non_authorities);
            let non_authorities =
                listed.map(|it| subject(it).unwrap_or_else(|| "unknown".to_owned())).collect();
            Ok(Served { config: Arc::new(config), expires_s, non_authorities })
        };
        Followed::open(files, passwords, now_s, make).map(Self)
    }

    /// The configuration for new connections.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.0.get(|it| Arc::clone(&it.config))
    }

    /// When the certificate expires, in seconds since 1970.
    pub(crate) fn expires_s(&self) -> u64 {
        self.0.get(|it| it.expires_s)
    }

    /// The subjects of the certificates in the truststore that vouch for no others.
    pub(super) fn non_authorities(&self) -> Vec<String> {
        self.0.get(|it| it.non_authorities.clone())
    }

    /// Reads the files again. After an error, the earlier ones stay in force. Returns whether they changed.
    ///
    /// # Errors
    /// If a file can't be read, or its certificates and keys can't be used.
    pub(crate) fn reload(&self, now_s: u64) -> Result<bool, TlsError> {
        self.0.reload(now_s)
    }
}

/// The file itself, or the one of that name if it is a folder.
pub fn within(path: &Path, name: &str) -> PathBuf {
    if path.is_dir() { path.join(name) } else { path.to_owned() }
}

fn read(files: &TlsFiles) -> Result<Contents, TlsError> {
    let read = |inline: &Option<String>, store: &Path, name: &str| match inline {
        Some(text) => Ok(text.clone().into_bytes()),
        None => {
            let path = within(store, name);
            std::fs::read(&path).map_err(|source| TlsError::Io { path, source })
        }
    };
    let authorities = files.trust_store.as_ref().map(|path| read(&files.inline.trust_store, path, "ca.crt"));
    Ok(Contents {
        certificates: read(&files.inline.key_store, &files.key_store, "tls.crt")?,
        key: read(&files.inline.key_store, &files.key_store, "tls.key")?,
        authorities: authorities.transpose()?,
    })
}

pub(super) fn unusable(path: &Path, error: &dyn fmt::Display) -> TlsError {
    TlsError::Unusable { path: path.to_owned(), reason: error.to_string() }
}

fn private_key(path: &Path, contents: &Contents) -> Result<PrivateKeyDer<'static>, TlsError> {
    pem::private_key(&contents.key).map_err(|reason| unusable(&within(path, "tls.key"), &reason))
}

fn versions(files: &TlsFiles) -> Vec<&'static SupportedProtocolVersion> {
    let all = [(&rustls::version::TLS13, files.only_tls12), (&rustls::version::TLS12, files.only_tls13)];
    all.into_iter().filter(|(_, is_refused)| !is_refused).map(|(version, _)| version).collect()
}

/// The algorithms with these cipher suites, as far as Helix has them; with all if none is named.
pub fn provider(cipher_suites: &[String]) -> Arc<CryptoProvider> {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.cipher_suites.retain(|suite| {
        let name = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
        cipher_suites.is_empty() || cipher_suites.contains(&name)
    });
    Arc::new(provider)
}

/// What the node's own certificate says about itself.
pub(super) struct OwnCertificate {
    /// From when and until when it is valid, in seconds since 1970.
    pub(super) valid_s: std::ops::Range<u64>,
    pub(super) is_self_signed: bool,
}

/// Checks that clients can accept a certificate as that of a server.
pub(super) fn check_own(
    store: &Path,
    chain: &[CertificateDer<'_>],
    now_s: u64,
) -> Result<OwnCertificate, TlsError> {
    let path = within(store, "tls.crt");
    let Some(own) = chain.first() else { return Err(TlsError::Missing { path, what: "certificate" }) };
    let own = CertificateInner::<Raw>::from_der(own).map_err(|error| unusable(&path, &error))?;
    let own = own.tbs_certificate();
    let [from_s, until_s] =
        [own.validity().not_before, own.validity().not_after].map(|time| time.to_unix_duration().as_secs());
    let usages = own.get_extension::<ExtendedKeyUsage>().map_err(|error| unusable(&path, &error))?;
    let fault = if until_s <= now_s {
        return Err(TlsError::Expired { path });
    } else if from_s > now_s + CLOCK_SKEW_S {
        format!("it is valid only from {}: check the clocks", own.validity().not_before)
    } else if own.version() != Version::V3 {
        format!("it has X.509 version {}, and Helix needs version 3: {REISSUE}", own.version() as u8 + 1)
    } else if usages
        .is_some_and(|(_, usages)| !usages.0.iter().any(|usage| [SERVER_AUTH, ANY_USAGE].contains(usage)))
    {
        format!("its extended key usage lacks serverAuth: {REISSUE}")
    } else {
        return Ok(OwnCertificate {
            valid_s: from_s..until_s,
            is_self_signed: own.issuer() == own.subject(),
        });
    };
    Err(unusable(&path, &fault))
}

/// The configuration of a server with these files, and when its certificate expires.
pub(super) fn server_config(
    files: &TlsFiles,
    contents: &Contents,
    now_s: u64,
) -> Result<(ServerConfig, u64), TlsError> {
    let path = &files.key_store;
    let chain = pem::certificates(&contents.certificates);
    let expires_s = check_own(path, &chain, now_s)?.valid_s.end;
    let key = private_key(path, contents)?;
    let builder = ServerConfig::builder_with_provider(provider(&files.cipher_suites))
        .with_protocol_versions(&versions(files))
        .map_err(|_| unusable(path, &"no suite of ssl.cipher.suites fits ssl.enabled.protocols"))?;
    let builder = match verifier(files, contents)? {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    // Each configuration has its own session store, so no session outlives an authority that is removed.
    let config = builder.with_single_cert(chain, key).map_err(|error| unusable(path, &explained(&error)))?;
    Ok((config, expires_s))
}

/// The configuration of a client that shows the same certificate, and trusts the same authorities.
pub(super) fn client_config(files: &TlsFiles, contents: &Contents) -> Result<ClientConfig, TlsError> {
    let path = &files.key_store;
    ClientConfig::builder_with_provider(provider(&files.cipher_suites))
        .with_protocol_versions(&versions(files))
        .map_err(|error| unusable(path, &error))?
        .dangerous()
        .with_custom_certificate_verifier(truststore(files, contents)?.for_servers(true))
        .with_client_auth_cert(pem::certificates(&contents.certificates), private_key(path, contents)?)
        .map_err(|error| unusable(path, &error))
}

/// Whom the other side's certificate must come from.
pub(super) fn truststore(files: &TlsFiles, contents: &Contents) -> Result<Truststore, TlsError> {
    let path = files.trust_store.as_ref().unwrap_or(&files.key_store);
    let mut store = Truststore::new();
    for certificate in pem::certificates(contents.authorities.as_deref().unwrap_or_default()) {
        store.add(certificate).map_err(|error| unusable(path, &error))?;
    }
    if store.is_empty() {
        return Err(TlsError::Missing { path: within(path, "ca.crt"), what: "certificate" });
    }
    Ok(store)
}

fn verifier(files: &TlsFiles, contents: &Contents) -> Result<Option<Arc<dyn ClientCertVerifier>>, TlsError> {
    if files.client_auth == ClientAuth::None {
        return Ok(None);
    }
    let is_required = files.client_auth == ClientAuth::Required;
    truststore(files, contents)?
        .for_clients(is_required)
        .map(Some)
        .map_err(|error| unusable(&files.key_store, &error))
}

/// The subject of a certificate, as Java writes it.
#[must_use]
pub(crate) fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    Subject::of_certificate(certificate).ok().map(|subject| subject.name)
}
