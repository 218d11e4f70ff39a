//! The subject of a certificate as text. Kafka's ACLs have it as Java writes it, by RFC 2253.

use std::fmt::Write as _;

use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::{self, Decode, Encode, Reader, SliceReader, Tag, Tagged};
use x509_cert::name::Name;

/// The attributes that RFC 2253 has a word for. All others are written by number.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// A subject in both spellings that rules may use. For most subjects they are the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// As Java writes it.
    pub name: String,
    /// By RFC 4514, with words such as `EMAIL`, as earlier releases of Helix wrote it.
    pub alias: String,
}

impl Subject {
    /// Reads the subject alone, so that an unusual value of another field is no obstacle.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn of_certificate(certificate: &[u8]) -> der::Result<Self> {
        let missing = || der::Error::from(Tag::Sequence.value_error());
        let signed = *items(AnyRef::from_der(certificate)?, Tag::Sequence)?.first().ok_or_else(missing)?;
        // After the optional version: serial number, algorithm, issuer, validity, subject.
        let fields = items(signed, Tag::Sequence)?;
        let subject = fields.into_iter().skip_while(|field| field.tag().is_context_specific()).nth(4);
        Self::of_name(&subject.ok_or_else(missing)?.to_der()?)
    }

    /// Reads a distinguished name in DER.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn of_name(encoded: &[u8]) -> der::Result<Self> {
        let part = |set: AnyRef<'_>| -> der::Result<String> {
            let attributes: der::Result<Vec<String>> =
                items(set, Tag::Set)?.into_iter().map(attribute).collect();
            Ok(attributes?.join("+"))
        };
        let parts = items(AnyRef::from_der(encoded)?, Tag::Sequence)?.into_iter().rev().map(part);
        let name = parts.collect::<der::Result<Vec<String>>>()?.join(",");
        let mut alias = String::new();
        let has_alias = Name::from_der(encoded).is_ok_and(|parsed| write!(alias, "{parsed}").is_ok());
        Ok(Self { alias: if has_alias { alias } else { name.clone() }, name })
    }
}

/// The items of a sequence or a set, in the order of their encoding.
/// The members of a sequence or a set.
pub(super) fn items(list: AnyRef<'_>, tag: Tag) -> der::Result<Vec<AnyRef<'_>>> {
    list.tag().assert_eq(tag)?;
    let (mut reader, mut items) = (SliceReader::new(list.value())?, Vec::new());
    while !reader.is_finished() {
        items.push(AnyRef::decode(&mut reader)?);
    }
    Ok(items)
}

fn attribute(pair: AnyRef<'_>) -> der::Result<String> {
    let [kind, value] = items(pair, Tag::Sequence)?[..] else {
        return Err(Tag::Sequence.value_error().into());
    };
    let number = kind.decode_as::<ObjectIdentifier>()?.to_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == number).map(|(_, keyword)| *keyword);
    if let Some(keyword) = keyword
        && let Some(text) = text(value)?
    {
        return Ok(format!("{keyword}={}", escaped(&text)));
    }
    let digits: String = value.to_der()?.iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(format!("{}=#{digits}", keyword.unwrap_or(&number)))
}

/// The text of a value; `None` if Java writes its type in digits. Invalid characters are an error: with a
/// replacement, two subjects would get one name.
fn text(value: AnyRef<'_>) -> der::Result<Option<String>> {
    let bytes = value.value();
    let text = match value.tag() {
        Tag::PrintableString | Tag::TeletexString | Tag::Ia5String | Tag::GeneralString => {
            Some(bytes.iter().copied().map(char::from).collect())
        }
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::BmpString => {
            let (pairs, rest) = bytes.as_chunks();
            let units: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16(&units).ok().filter(|_| rest.is_empty())
        }
        _ => return Ok(None),
    };
    text.map(Some).ok_or_else(|| value.tag().value_error().into())
}

fn escaped(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut out = String::new();
    for (at, character) in text.char_indices() {
        match character {
            '\0' => out.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) => out.extend(['\\', character]),
            _ => out.push(character),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names in DER, and what `X500Principal.getName` of Java 25 makes of them.
    #[rustfmt::skip]
    const FROM_JAVA: &[(&str, &str)] = &[
        ("3033310d300b060355040a0c0453686f70310e300c06035504030c056361726f6c3112301006092a864886f70d0109011603634078", "1.2.840.113549.1.9.1=#1603634078,CN=carol,O=Shop"),
        ("3057310b3009060355040613024445310a300806035504080c0173310a300806035504070c016c310a300806035504090c01743111300f060a0992268993f22c6401191601643111300f060a0992268993f22c6401010c0175", "UID=u,DC=d,STREET=t,L=l,ST=s,C=DE"),
        ("302c310b3009060355040513023432310b300906035504040c024c693110300e06092b06010401868d1f010c0178", "1.3.6.1.4.1.99999.1=#0c0178,2.5.4.4=#0c024c69,2.5.4.5=#13023432"),
        ("30193117301506035504030c0e613d6223632c642b653b3c225c3e", "CN=a\\=b\\#c\\,d\\+e\\;\\<\\\"\\\\\\>"),
        ("30123110300e06035504030c0720206120620d20", "CN=\\ \\ a b\\\r\\ "),
        ("30123110300e06035504030c072361000a7fc3a9", "CN=\\#a\\00\n\x7fé"),
        ("301731153009060355040b0c027a7a300806035504030c0161", "OU=zz+CN=a"),
        ("3019310b300906035504031e0200e9310a3008060355040a1401e9", "O=é,CN=é"),
        ("300c310a30080603550403120131", "CN=#120131"),
        ("300c310a300806035504030c0120", "CN=\\ "),
        ("3000", ""),
    ];

    fn read(digits: &str) -> der::Result<Subject> {
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        Subject::of_name(&(0..digits.len()).step_by(2).map(byte).collect::<Vec<u8>>())
    }

    #[test]
    fn subjects_are_written_as_java_does() {
        for (digits, expected) in FROM_JAVA {
            assert_eq!(read(digits).unwrap().name, *expected);
        }
        let alias = |number: usize| read(FROM_JAVA[number].0).unwrap().alias;
        assert_eq!([alias(0), alias(6)], ["EMAIL=c@x,CN=carol,O=Shop", "CN=a+OU=zz"]);
    }

    #[test]
    fn a_subject_with_invalid_characters_has_no_name() {
        assert_eq!(read("300c310a300806035504030c0161").unwrap().name, "CN=a");
        assert!(read("300c310a300806035504030c01ff").is_err());
    }
}
