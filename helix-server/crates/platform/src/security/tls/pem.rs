//! Reads certificates and keys in PEM, as people save them: in UTF-8 or UTF-16, and as the value of a
//! property, where continued lines have lost their ends.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::text_file;

const DASHES: &str = "-----";

/// The sections of a text, each with the line ends that parsers expect.
fn sections(pem: &[u8]) -> Vec<String> {
    let text = text_file::decode(pem).replace("\\n", "\n");
    let section = |rest: &str| {
        let (label, rest) = rest.split_once(DASHES)?;
        let body: String = rest.split_once("-----END ")?.0.split_whitespace().collect();
        Some(format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"))
    };
    text.split("-----BEGIN ").skip(1).filter_map(section).collect()
}

/// The certificates that can be read, in their order.
#[must_use]
pub fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    sections(pem).iter().filter_map(|one| CertificateDer::from_pem_slice(one.as_bytes()).ok()).collect()
}

/// The first private key.
///
/// # Errors
/// Tells what the text has instead, without quoting it.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    let sections = sections(pem);
    let key = sections.iter().find_map(|one| PrivateKeyDer::from_pem_slice(one.as_bytes()).ok());
    key.ok_or_else(|| match sections.iter().any(|one| one.contains("ENCRYPTED")) {
        true => "the private key is encrypted: `openssl pkey -in ENCRYPTED.pem -out tls.key` decrypts it",
        false => "there is no private key in PEM",
    })
}

/// The first encrypted key in PKCS#8, unless there is a plain key too.
pub(super) fn encrypted_key(pem: &[u8]) -> Option<Vec<u8>> {
    let sections = sections(pem);
    let body = sections.iter().find_map(|one| one.strip_prefix("-----BEGIN ENCRYPTED PRIVATE KEY-----\n"))?;
    STANDARD.decode(body.lines().next()?).ok().filter(|_| private_key(pem).is_err())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_and_encodings_make_no_difference() {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let text = format!("Bag Attributes\n{}{}", made.signing_key.serialize_pem(), made.cert.pem());
        let utf_16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let with_ends = ["\n", "\r\n", "\r", " ", "", "\\n"].map(|end| text.replace('\n', end).into_bytes());
        for saved in with_ends.iter().chain([&utf_16]) {
            assert_eq!(certificates(saved), [made.cert.der().clone()]);
            assert_eq!(private_key(saved).unwrap().secret_der(), made.signing_key.serialize_der());
        }
        let encrypted = text.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
        assert!(private_key(encrypted.as_bytes()).unwrap_err().contains("openssl pkey"));
    }
}
