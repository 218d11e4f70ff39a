//! What the certificates of a truststore vouch for. An authority vouches for those that it has signed. Any
//! other certificate vouches for itself alone. The TLS library would take each of them for an authority.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use x509_cert::der::asn1::ObjectIdentifier;

use super::certificate::{CLIENT_AUTH, Certificate, SERVER_AUTH};

/// A listed certificate that is no authority has the name of a certificate's issuer.
#[derive(Debug, thiserror::Error)]
#[error(
    "the truststore lists its issuer, but that is no authority: list the certificate itself, or give the \
     issuer basicConstraints=CA:TRUE and keyUsage=keyCertSign"
)]
pub(super) struct NoAuthority;

#[derive(Debug, thiserror::Error)]
#[error("the system trusts no authority: install ca-certificates, or set SSL_CERT_FILE")]
pub(super) struct NothingTrusted;

/// The certificates that a node or a command trusts.
#[derive(Clone, Debug)]
pub struct Truststore {
    authorities: RootCertStore,
    /// Only these exact bytes count, because the owner of the key could sign other names and dates.
    others: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Truststore {
    pub(crate) fn new() -> Self {
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        Self { authorities: RootCertStore::empty(), others: Vec::new(), algorithms }
    }

    /// Leaves out the certificates that can't be read.
    pub fn of_readable(all: impl IntoIterator<Item = CertificateDer<'static>>) -> Self {
        Self::new().with_readable(all)
    }

    fn with_readable(mut self, all: impl IntoIterator<Item = CertificateDer<'static>>) -> Self {
        all.into_iter().for_each(|certificate| drop(self.add(certificate)));
        self
    }

    pub(crate) fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), Error> {
        if read(&certificate)?.is_authority() {
            return self.authorities.add(certificate);
        }
        self.others.push(certificate);
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.authorities.is_empty() && self.others.is_empty()
    }

    /// The listed certificates that vouch for themselves alone.
    pub(super) fn non_authorities(&self) -> &[CertificateDer<'static>] {
        &self.others
    }

    /// Checks the certificates of servers.
    pub fn for_servers(self, checks_names: bool) -> Arc<dyn ServerCertVerifier> {
        Arc::new(ServerVerifier { store: self, checks_names })
    }

    /// Checks the certificates and names of servers, and trusts the system's authorities too. It reads them
    /// for each connection, so new ones need no restart.
    pub(crate) fn for_servers_with_system(self) -> Arc<dyn ServerCertVerifier> {
        Arc::new(SystemVerifier { store: self })
    }

    /// Accepts any certificate whose key the server has.
    pub fn for_any_server() -> Arc<dyn ServerCertVerifier> {
        Arc::new(AnyServer { store: Self::new() })
    }

    /// Checks the certificates of clients. Unless one is required, a client may show none.
    pub(super) fn for_clients(
        self,
        is_required: bool,
    ) -> Result<Arc<dyn ClientCertVerifier>, VerifierBuilderError> {
        let chains = (!self.authorities.is_empty()).then(|| {
            let (roots, provider) = (self.authorities.clone(), aws_lc_rs::default_provider());
            WebPkiClientVerifier::builder_with_provider(roots.into(), provider.into()).build()
        });
        // Java's clients show a certificate only if the server names its issuer.
        let mut issuers = self.authorities.subjects();
        for other in self.others.iter().filter_map(|it| read(it).ok()) {
            let issuer = DistinguishedName::in_sequence(other.issuer);
            if issuers.iter().all(|known| known.as_ref() != issuer.as_ref()) {
                issuers.push(issuer);
            }
        }
        Ok(Arc::new(ClientVerifier { chains: chains.transpose()?, issuers, is_required, store: self }))
    }

    /// `check_chain` looks for a path to an authority through the certificates that it gets.
    fn verify(
        &self,
        (shown, issuers): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        usage: ObjectIdentifier,
        now: UnixTime,
        check_chain: impl FnOnce(&[CertificateDer<'_>]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        // The library refuses versions and critical extensions that it doesn't know.
        ParsedCertificate::try_from(shown)?;
        if self.others.iter().any(|listed| listed.as_ref() == shown.as_ref()) {
            return Ok(read(shown)?.check(usage, now.as_secs())?);
        }
        // The library ignores the key usage of an intermediate certificate.
        let signers = issuers.iter().filter(|it| read(it).is_ok_and(|it| it.is_authority()));
        check_chain(&Vec::from_iter(signers.cloned())).map_err(|error| match error {
            Error::InvalidCertificate(CertificateError::UnknownIssuer) if self.lists_issuer_of(shown) => {
                CertificateError::Other(OtherError(Arc::new(NoAuthority))).into()
            }
            error => error,
        })
    }

    fn lists_issuer_of(&self, shown: &CertificateDer<'_>) -> bool {
        let mut others = self.others.iter().filter_map(|it| read(it).ok());
        read(shown).is_ok_and(|shown| others.any(|listed| listed.subject == shown.issuer))
    }
}

/// The authorities that the system trusts.
pub fn system_authorities() -> Vec<CertificateDer<'static>> {
    let found = rustls_native_certs::load_native_certs().certs;
    // The library takes an empty variable for the name of a file.
    if found.is_empty() && std::env::var_os("SSL_CERT_FILE").is_some_and(|it| it.is_empty()) {
        return rustls_native_certs::load_certs_from_paths(None, Some("/etc/ssl/certs".as_ref())).certs;
    }
    found
}

fn read<'a>(certificate: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
    Certificate::read(certificate).map_err(|_| CertificateError::BadEncoding.into())
}

/// The methods that the traits of both verifiers have. They need a field `store`.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, certificate, signature, &self.store.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &self.store.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.store.algorithms.supported_schemes()
        }
    };
}

#[derive(Debug)]
struct AnyServer {
    store: Truststore,
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _shown: &CertificateDer<'_>,
        _issuers: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

#[derive(Debug)]
struct ServerVerifier {
    store: Truststore,
    checks_names: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (parsed, store) = (ParsedCertificate::try_from(shown)?, &self.store);
        store.verify((shown, issuers), SERVER_AUTH, now, |issuers| {
            let algorithms = store.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, &store.authorities, issuers, now, algorithms)
        })?;
        if self.checks_names {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

#[derive(Debug)]
struct SystemVerifier {
    /// Trusted besides the system's authorities.
    store: Truststore,
}

impl ServerCertVerifier for SystemVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let store = self.store.clone().with_readable(system_authorities());
        if store.is_empty() {
            return Err(CertificateError::Other(OtherError(Arc::new(NothingTrusted))).into());
        }
        store.for_servers(true).verify_server_cert(shown, issuers, name, ocsp_response, now)
    }

    signature_methods!();
}

#[derive(Debug)]
struct ClientVerifier {
    store: Truststore,
    /// `None` without an authority.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    issuers: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.store.verify((shown, issuers), CLIENT_AUTH, now, |issuers| match &self.chains {
            Some(chains) => chains.verify_client_cert(shown, issuers, now).map(drop),
            None => Err(CertificateError::UnknownIssuer.into()),
        })?;
        Ok(ClientCertVerified::assertion())
    }

    signature_methods!();
}
