//! Opens keystores and truststores, and returns their contents as PEM. The bytes tell the format, because
//! Java reads JKS and PKCS#12 under either type and any file name. Errors never quote a password.

mod jks;
mod pkcs12;
#[cfg(test)]
mod tests;

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use thiserror::Error;

use super::pem;

const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

/// The passwords of a keystore and a truststore.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StorePasswords {
    /// What precedes `ssl.` in the names of their properties.
    pub prefix: &'static str,
    pub key_store: Option<String>,
    pub key: Option<String>,
    pub trust_store: Option<String>,
}

impl fmt::Debug for StorePasswords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StorePasswords")
    }
}

/// Why a store can't be opened.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum StoreError {
    #[error("it needs a password: set {0}")]
    NoPassword(String),
    #[error("{0} is wrong, or the file is damaged")]
    WrongPassword(String),
    #[error("it has no private key with a certificate; is it the truststore?")]
    NoKey,
    #[error("it has no trusted certificate: add one with `keytool -importcert`")]
    NoAuthority,
    #[error(
        "it is damaged, or Helix lacks its format or cipher: `keytool -importkeystore -srckeystore FILE \
         -destkeystore NEW.p12 -deststoretype PKCS12` converts a store, and `openssl pkey` decrypts a key"
    )]
    Unreadable,
}

/// A password that may be missing, and the property that sets it.
struct Password<'a> {
    text: Option<&'a str>,
    property: String,
}

impl Password<'_> {
    fn refused(&self) -> StoreError {
        match self.text {
            Some(_) => StoreError::WrongPassword(self.property.clone()),
            None => StoreError::NoPassword(self.property.clone()),
        }
    }
}

/// A private key in PKCS#8, and its certificates, beginning with its own.
struct Identity {
    key: Vec<u8>,
    chain: Vec<Vec<u8>>,
}

impl StorePasswords {
    fn password<'a>(&self, kind: &str, text: Option<&'a str>) -> Password<'a> {
        Password { text, property: format!("{}ssl.{kind}.password", self.prefix) }
    }

    /// The first key of a keystore, decrypted, and its certificates.
    pub fn open_key_store(&self, store: &[u8]) -> Result<Vec<u8>, StoreError> {
        let of_store = self.password("keystore", self.key_store.as_deref());
        let of_key = self.password("key", self.key.as_deref().or(of_store.text));
        let Identity { key, chain } = match Format::of(store)? {
            Format::Jks => jks::identity(store, &of_store, &of_key)?,
            Format::Pkcs12 => pkcs12::identity(store, &of_store)?,
            Format::Pem => match pem::encrypted_key(store) {
                Some(key) => Identity {
                    key: pkcs12::decrypt_key(&key, &of_key)?,
                    chain: pem::certificates(store).iter().map(|one| one.to_vec()).collect(),
                },
                None => return Ok(store.to_vec()),
            },
        };
        Ok([section("PRIVATE KEY", &key), certificate_sections(&chain)].concat())
    }

    /// The certificates that a truststore trusts.
    pub fn open_trust_store(&self, store: &[u8]) -> Result<Vec<u8>, StoreError> {
        let password = self.password("truststore", self.trust_store.as_deref());
        let trusted = match Format::of(store)? {
            Format::Jks => jks::trusted(store, &password)?,
            Format::Pkcs12 => pkcs12::trusted(store, &password)?,
            Format::Pem => return Ok(store.to_vec()),
        };
        if trusted.is_empty() { Err(StoreError::NoAuthority) } else { Ok(certificate_sections(&trusted)) }
    }
}

enum Format {
    Jks,
    Pkcs12,
    Pem,
}

impl Format {
    fn of(store: &[u8]) -> Result<Self, StoreError> {
        match store {
            _ if store.starts_with(&jks::MAGIC) => Ok(Self::Jks),
            _ if store.starts_with(&JCEKS_MAGIC) => Err(StoreError::Unreadable),
            // An ASN.1 sequence with a long length. No text begins so.
            [0x30, 0x80..=0x84, ..] => Ok(Self::Pkcs12),
            _ => Ok(Self::Pem),
        }
    }
}

fn section(label: &str, der: &[u8]) -> Vec<u8> {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der)).into_bytes()
}

fn certificate_sections(certificates: &[Vec<u8>]) -> Vec<u8> {
    certificates.iter().flat_map(|one| section("CERTIFICATE", one)).collect()
}

/// Opens any bytes as both kinds of store, for the fuzzer.
pub fn open_stores(store: &[u8]) {
    // Without a password for the whole store, no checksum keeps changed bytes from the parser.
    let passwords = StorePasswords { key: Some("key-secret".to_owned()), ..StorePasswords::default() };
    drop((passwords.open_key_store(store), passwords.open_trust_store(store)));
}
