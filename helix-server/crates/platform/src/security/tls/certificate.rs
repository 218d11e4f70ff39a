//! What a certificate may be used for. Only those fields are decoded, so that an unusual value of another one
//! is no obstacle. No signature is checked here.

use rustls::CertificateError;
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::{self, Decode, Encode, Tag, Tagged};
use x509_cert::time::Time;

use super::subject::items;

pub(super) const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
pub(super) const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
const KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.15");
const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");
const EXTENDED_KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37");
/// In the first byte of the key usage (RFC 5280, section 4.2.1.3).
const KEY_CERT_SIGN: u8 = 0x80 >> 5;
/// The number of the tag around the extensions.
const EXTENSIONS: u32 = 3;

/// Some fields of an X.509 certificate.
pub struct Certificate<'a> {
    /// The contents of the two names, in DER.
    pub(super) issuer: &'a [u8],
    pub(super) subject: &'a [u8],
    is_version_1: bool,
    validity: AnyRef<'a>,
    /// The kind and the value of each.
    extensions: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> Certificate<'a> {
    /// Reads a certificate in DER.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn read(encoded: &'a [u8]) -> der::Result<Self> {
        let signed = *items(AnyRef::from_der(encoded)?, Tag::Sequence)?.first().ok_or_else(malformed)?;
        let fields = items(signed, Tag::Sequence)?;
        let has_version = fields.first().ok_or_else(malformed)?.tag().is_context_specific();
        let [_serial, _algorithm, issuer, validity, subject, _key, optional @ ..] =
            &fields[usize::from(has_version)..]
        else {
            return Err(malformed());
        };
        let mut extensions = Vec::new();
        for list in optional.iter().filter(|field| field.tag().number().value() == EXTENSIONS) {
            for extension in items(AnyRef::from_der(list.value())?, Tag::Sequence)? {
                let [kind, .., value] = items(extension, Tag::Sequence)?[..] else { return Err(malformed()) };
                extensions.push((kind.value(), value.value()));
            }
        }
        let (issuer, subject, validity) = (issuer.value(), subject.value(), *validity);
        Ok(Self { issuer, subject, is_version_1: !has_version, validity, extensions })
    }

    /// Whether it may sign certificates. Version 1 can't say so; as in OpenSSL, only its roots may.
    #[must_use]
    pub fn is_authority(&self) -> bool {
        if self.is_version_1 {
            return self.issuer == self.subject;
        }
        let is_true =
            |flag: &AnyRef<'_>| flag.tag() == Tag::Boolean && flag.value().iter().any(|it| *it != 0);
        let has_ca = self.extension(BASIC_CONSTRAINTS).is_some_and(|value| {
            let fields = value.and_then(|value| items(value, Tag::Sequence));
            fields.is_ok_and(|fields| fields.first().is_some_and(is_true))
        });
        // The bits follow a byte that counts the unused ones.
        let signs = |usage: AnyRef<'_>| usage.value().get(1).is_some_and(|bits| bits & KEY_CERT_SIGN != 0);
        has_ca && self.extension(KEY_USAGE).is_none_or(|usage| usage.is_ok_and(signs))
    }

    /// Checks its dates, and that its extended key usage allows this one.
    pub(super) fn check(&self, usage: ObjectIdentifier, now_s: u64) -> Result<(), CertificateError> {
        let unreadable = |_| CertificateError::BadEncoding;
        let [from_s, until_s] = self.valid_s().map_err(unreadable)?;
        let usages = self.extension(EXTENDED_KEY_USAGE).map(|list| items(list?, Tag::Sequence));
        match usages.transpose().map_err(unreadable)? {
            _ if now_s < from_s => Err(CertificateError::NotValidYet),
            _ if now_s > until_s => Err(CertificateError::Expired),
            Some(all) if all.iter().all(|it| it.value() != usage.as_bytes()) => {
                Err(CertificateError::InvalidPurpose)
            }
            _ => Ok(()),
        }
    }

    fn valid_s(&self) -> der::Result<[u64; 2]> {
        let [from, until] = items(self.validity, Tag::Sequence)?[..] else { return Err(malformed()) };
        let seconds = |time: AnyRef<'_>| -> der::Result<u64> {
            Ok(Time::from_der(&time.to_der()?)?.to_unix_duration().as_secs())
        };
        Ok([seconds(from)?, seconds(until)?])
    }

    fn extension(&self, kind: ObjectIdentifier) -> Option<der::Result<AnyRef<'a>>> {
        let (_, value) = self.extensions.iter().find(|(known, _)| *known == kind.as_bytes())?;
        Some(AnyRef::from_der(value))
    }
}

fn malformed() -> der::Error {
    Tag::Sequence.value_error().into()
}
