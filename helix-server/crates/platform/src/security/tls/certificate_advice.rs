//! Tells what to change in a certificate that the TLS library refuses.

use std::io;

use rustls::{CertificateError, Error};

use super::truststore::{NoAuthority, NothingTrusted};

/// Issues a certificate that is good for clients, listeners and nodes.
pub(crate) const REISSUE: &str = "reissue it with `openssl req -x509 -days 365 -key tls.key -subj /CN=NAME \
    -CA ca.crt -CAkey ca.key -addext basicConstraints=critical,CA:FALSE -addext subjectAltName=DNS:HOST \
    -addext extendedKeyUsage=serverAuth,clientAuth -out tls.crt` (without -CA and -CAkey if it is self-signed; \
    IP:ADDRESS for an address; keep the whole subject, which is the name of a user)";

/// What is wrong with a certificate and how to correct it, if a new certificate is the remedy.
pub fn of(error: &Error) -> Option<String> {
    let Error::InvalidCertificate(error) = error else { return None };
    let fault = match error {
        CertificateError::InvalidPurpose => "its extended key usage does not allow this use".to_owned(),
        CertificateError::InvalidPurposeContext { required, .. } => {
            format!("its extended key usage does not allow {required}")
        }
        CertificateError::Other(other) if other.0.is::<NoAuthority>() => {
            return Some(format!("the certificate is refused: {NoAuthority}"));
        }
        CertificateError::Other(other) if other.0.is::<NothingTrusted>() => return Some(other.to_string()),
        // The library passes these on without a type of their own.
        CertificateError::Other(other) => match format!("{:?}", other.0).as_str() {
            "UnsupportedCertVersion" => "it has X.509 version 1, and Helix needs version 3".to_owned(),
            "CaUsedAsEndEntity" => "it has CA:TRUE, which only an authority may have".to_owned(),
            _ => return None,
        },
        _ => return None,
    };
    Some(format!("the certificate is refused because {fault}: {REISSUE}"))
}

/// An error of TLS, with the advice if there is any.
pub fn explained(error: &Error) -> String {
    of(error).unwrap_or_else(|| error.to_string())
}

/// The same for the error of a connection.
pub fn added(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()).and_then(of) {
        Some(advice) => io::Error::new(error.kind(), advice),
        None => error,
    }
}
