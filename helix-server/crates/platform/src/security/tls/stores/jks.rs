//! Reads JKS, the format of keytool up to Java 8. The crate `jks` doesn't fit: it allocates whatever length a
//! file claims, and encodes passwords that are not ASCII unlike Java.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::{self, Decode};

use super::{Identity, Password, StoreError};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const VERSION: usize = 2;
const KEY_TAG: usize = 1;
const TRUSTED_TAG: usize = 2;
const DATE_BYTES: usize = 8;
const SHA1_BYTES: usize = 20;
/// The format puts this between the password and the contents when it computes the checksum.
const CHECKSUM_PHRASE: &[u8] = b"Mighty Aphrodite";
const KEY_PROTECTOR: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");

/// A trusted certificate, or an encrypted key with its chain.
struct Entry<'a> {
    key: Option<&'a [u8]>,
    chain: Vec<Vec<u8>>,
}

pub(super) fn identity(
    store: &[u8],
    of_store: &Password<'_>,
    of_key: &Password<'_>,
) -> Result<Identity, StoreError> {
    let mut with_chains = entries(store, of_store)?.into_iter().filter(|entry| !entry.chain.is_empty());
    let (key, chain) = with_chains.find_map(|it| Some((it.key?, it.chain))).ok_or(StoreError::NoKey)?;
    let key = protected_bytes(key).ok_or(StoreError::Unreadable)?;
    let key = decrypt(key, of_key.text.unwrap_or_default()).ok_or_else(|| of_key.refused())?;
    Ok(Identity { key, chain })
}

/// As in Java, a key's own certificate is trusted too, but not the rest of its chain.
pub(super) fn trusted(store: &[u8], password: &Password<'_>) -> Result<Vec<Vec<u8>>, StoreError> {
    Ok(entries(store, password)?.into_iter().filter_map(|entry| entry.chain.into_iter().next()).collect())
}

/// As in Java, the checksum counts only if there is a password.
fn entries<'a>(store: &'a [u8], password: &Password<'_>) -> Result<Vec<Entry<'a>>, StoreError> {
    let (contents, checksum) = store.split_last_chunk::<SHA1_BYTES>().ok_or(StoreError::Unreadable)?;
    if password.text.is_some_and(|text| sha1(&[&utf_16(text), CHECKSUM_PHRASE, contents]) != checksum) {
        return Err(password.refused());
    }
    Reader(contents).entries().ok_or(StoreError::Unreadable)
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(&mut self) -> Option<Vec<Entry<'a>>> {
        self.take(MAGIC.len())?;
        self.number(4).filter(|version| *version == VERSION)?;
        (0..self.number(4)?).map(|_| self.entry()).collect()
    }

    fn entry(&mut self) -> Option<Entry<'a>> {
        let (tag, _alias, _date) = (self.number(4)?, self.sized(2)?, self.take(DATE_BYTES)?);
        let (key, certificates) = match tag {
            KEY_TAG => (Some(self.sized(4)?), self.number(4)?),
            TRUSTED_TAG => (None, 1),
            _ => return None,
        };
        Some(Entry { key, chain: (0..certificates).map(|_| self.certificate()).collect::<Option<_>>()? })
    }

    fn certificate(&mut self) -> Option<Vec<u8>> {
        let _type = self.sized(2)?;
        self.sized(4).map(<[u8]>::to_vec)
    }

    /// Bytes that follow their length.
    fn sized(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let length = self.number(length_bytes)?;
        self.take(length)
    }

    fn number(&mut self, bytes: usize) -> Option<usize> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
    }

    fn take(&mut self, bytes: usize) -> Option<&'a [u8]> {
        self.0.split_off(..bytes)
    }
}

/// The data of an `EncryptedPrivateKeyInfo` with the cipher of JKS.
fn protected_bytes(key: &[u8]) -> Option<&[u8]> {
    let mut fields = der::SliceReader::new(AnyRef::from_der(key).ok()?.value()).ok()?;
    let (algorithm, data) = (AnyRef::decode(&mut fields).ok()?, AnyRef::decode(&mut fields).ok()?);
    let cipher = ObjectIdentifier::decode(&mut der::SliceReader::new(algorithm.value()).ok()?).ok()?;
    (cipher == KEY_PROTECTOR).then(|| data.value())
}

/// The data is a salt, the key XORed with a chain of hashes, and a hash of the key.
fn decrypt(data: &[u8], password: &str) -> Option<Vec<u8>> {
    let (salt, rest) = data.split_first_chunk::<SHA1_BYTES>()?;
    let (encrypted, checksum) = rest.split_last_chunk::<SHA1_BYTES>()?;
    let password = utf_16(password);
    let hashes = std::iter::successors(Some(salt.to_vec()), |earlier| Some(sha1(&[&password, earlier])));
    let key: Vec<u8> =
        encrypted.iter().zip(hashes.skip(1).flatten()).map(|(byte, mask)| byte ^ mask).collect();
    (sha1(&[&password, &key]) == checksum).then_some(key)
}

fn utf_16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &parts.concat()).as_ref().to_vec()
}
