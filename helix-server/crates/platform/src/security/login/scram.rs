//! SCRAM (RFC 5802): users prove that they know their password without sending it, and the broker stores
//! nothing from which it could log in as them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::{digest, hmac, pbkdf2, rand};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Bytes of a new salt.
pub const SALT_BYTES: usize = 24;
/// Iterations of new credentials, unless given.
pub const DEFAULT_ITERATIONS: u32 = 8192;
/// The fewest iterations that Kafka accepts.
pub const MIN_ITERATIONS: u32 = 4096;
/// The most iterations that Kafka accepts. Each of them costs every client time at each login.
pub const MAX_ITERATIONS: u32 = 16_384;

/// The hash function of a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl ScramHash {
    /// Both, the weaker one first.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The name of the SASL mechanism.
    #[must_use]
    pub const fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The number of the mechanism in Kafka's requests.
    pub const fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// The hash of `bytes`.
    #[must_use]
    pub fn digest(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    /// The HMAC of `message`.
    #[must_use]
    pub fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), message).as_ref().to_vec()
    }

    /// The salted password, from which all keys follow.
    #[must_use]
    pub fn salted(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let (algorithm, bytes) = match self {
            Self::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
            Self::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        };
        let iterations = std::num::NonZeroU32::new(iterations).unwrap_or(std::num::NonZeroU32::MIN);
        let mut salted = vec![0; bytes];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }
}

/// What the broker knows of a password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    /// The hash function.
    pub hash: ScramHash,
    /// Number of iterations of the hash function.
    pub iterations: u32,
    /// The salt.
    pub(crate) salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
    #[serde(skip)]
    account: Account,
}

/// Tells a user with a new password from a new user of the same name. It exists only in this process, and is
/// no part of a credential's value.
#[derive(Clone, Default, Eq)]
struct Account(Arc<()>);

impl PartialEq for Account {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for ScramCredential {
    /// Leaves out the keys, so that they never reach a log.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} credential with {} iterations", self.hash.mechanism(), self.iterations)
    }
}

impl ScramCredential {
    /// Derives a credential with a random salt from a password.
    #[must_use]
    pub fn new(hash: ScramHash, password: &str, iterations: u32) -> Self {
        let mut salt = vec![0; SALT_BYTES];
        rand::fill(&mut salt).expect("the system has random numbers");
        Self::of_password(hash, password, salt, iterations)
    }

    /// Derives a credential from a password.
    #[must_use]
    pub fn of_password(hash: ScramHash, password: &str, salt: Vec<u8>, iterations: u32) -> Self {
        let salted = hash.salted(password, &salt, iterations);
        Self::of_salted(hash, &salted, salt, iterations)
    }

    /// Derives a credential from a salted password, which clients send when they create users.
    #[must_use]
    pub fn of_salted(hash: ScramHash, salted: &[u8], salt: Vec<u8>, iterations: u32) -> Self {
        let stored_key = hash.digest(&hash.hmac(salted, b"Client Key"));
        let server_key = hash.hmac(salted, b"Server Key");
        Self { hash, iterations, salt, stored_key, server_key, account: Account::default() }
    }

    /// Whether this is the password. Takes some milliseconds.
    #[must_use]
    pub fn is_of(&self, password: &str) -> bool {
        let given = Self::of_password(self.hash, password, self.salt.clone(), self.iterations);
        verify_slices_are_equal(&given.stored_key, &self.stored_key).is_ok()
    }

    /// Marks this as a new password of the user who has the credentials `earlier`.
    pub fn succeed(&mut self, earlier: &[Self]) {
        if let Some(earlier) = earlier.iter().find(|one| one.hash == self.hash).or(earlier.first()) {
            self.account = earlier.account.clone();
        }
    }

    /// Whether both belong to the same user, who was not deleted in between.
    pub(super) fn shares_account(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.account.0, &other.account.0)
    }
}

impl fmt::Display for ScramCredential {
    /// Writes it as Kafka stores it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [salt, stored, server] =
            [&self.salt, &self.stored_key, &self.server_key].map(|bytes| BASE64.encode(bytes));
        write!(f, "salt={salt},stored_key={stored},server_key={server},iterations={}", self.iterations)
    }
}

/// A text is not a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("it must have the form MECHANISM:salt=...,stored_key=...,server_key=...,iterations=...")]
pub struct CredentialError;

impl FromStr for ScramCredential {
    type Err = CredentialError;

    /// Reads `SCRAM-SHA-512:salt=...`.
    fn from_str(text: &str) -> Result<Self, CredentialError> {
        let (mechanism, fields) = text.split_once(':').ok_or(CredentialError)?;
        let hash =
            ScramHash::ALL.into_iter().find(|hash| hash.mechanism() == mechanism).ok_or(CredentialError)?;
        let field = |name: &str| {
            let mut all = fields.split(',').filter_map(|field| field.split_once('='));
            all.find(|(known, _)| *known == name).map(|(_, value)| value).ok_or(CredentialError)
        };
        let bytes = |name: &str| BASE64.decode(field(name)?).map_err(|_| CredentialError);
        let iterations = field("iterations")?.parse().map_err(|_| CredentialError)?;
        let credential = Self {
            hash,
            iterations,
            salt: bytes("salt")?,
            stored_key: bytes("stored_key")?,
            server_key: bytes("server_key")?,
            account: Account::default(),
        };
        if credential.is_whole() { Ok(credential) } else { Err(CredentialError) }
    }
}

impl ScramCredential {
    pub fn is_whole(&self) -> bool {
        let key_bytes = self.hash.digest(&[]).len();
        self.stored_key.len() == key_bytes
            && self.server_key.len() == key_bytes
            && (1..=MAX_ITERATIONS).contains(&self.iterations)
    }
}

/// A message of the client is not SCRAM, or its proof is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ScramError {
    /// The message is malformed.
    #[error("malformed SCRAM message")]
    Malformed,
    /// The client wants something that is not supported.
    #[error("delegation tokens, channel binding and other authorization ids are not supported")]
    Unsupported,
    /// The password is wrong.
    #[error("wrong password")]
    Proof,
}

/// The first message of a client.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientFirst {
    /// The user.
    pub user: String,
    nonce: String,
    header: String,
    bare: String,
}

impl ClientFirst {
    /// Reads the first message.
    ///
    /// # Errors
    /// If it is not one, or asks for channel binding or another identity.
    pub fn read(message: &[u8]) -> Result<Self, ScramError> {
        let text = std::str::from_utf8(message).map_err(|_| ScramError::Malformed)?;
        let (binding, rest) = text.split_once(',').ok_or(ScramError::Malformed)?;
        let (authorization, bare) = rest.split_once(',').ok_or(ScramError::Malformed)?;
        let mut fields = bare.split(',');
        let user = fields.next().and_then(|field| field.strip_prefix("n=")).ok_or(ScramError::Malformed)?;
        let user = unescape(user)?;
        let nonce = fields.next().and_then(|field| field.strip_prefix("r=")).ok_or(ScramError::Malformed)?;
        let is_other = authorization_id(authorization)?.is_some_and(|id| id != user);
        // The standard has servers ignore unknown extensions. This one would make the name a token's.
        let is_token = fields.any(|field| field.eq_ignore_ascii_case("tokenauth=true"));
        if binding.starts_with("p=") || is_other || is_token {
            return Err(ScramError::Unsupported);
        }
        if !matches!(binding, "n" | "y") || user.is_empty() || nonce.is_empty() || text.contains('\0') {
            return Err(ScramError::Malformed);
        }
        let header = format!("{binding},{authorization},");
        Ok(Self { user, nonce: nonce.to_owned(), header, bare: bare.to_owned() })
    }

    /// The broker's first message. `nonce` is random and has no comma.
    pub(super) fn challenge(&self, nonce: &str, salt: &[u8], iterations: u32) -> String {
        format!("r={}{nonce},s={},i={iterations}", self.nonce, BASE64.encode(salt))
    }
}

/// Reads the second field of a GS2 header (RFC 5801): the user that the client wants to act as, if any.
pub(super) fn authorization_id(field: &str) -> Result<Option<String>, ScramError> {
    match field.strip_prefix("a=") {
        Some("") => Ok(None),
        Some(name) => unescape(name).map(Some),
        None if field.is_empty() => Ok(None),
        None => Err(ScramError::Malformed),
    }
}

/// `=2C` is a comma and `=3D` an equals sign.
fn unescape(name: &str) -> Result<String, ScramError> {
    let plain = name.replace("=2C", ",").replace("=3D", "=");
    let escapes = name.matches("=2C").count() + name.matches("=3D").count();
    if name.matches('=').count() == escapes { Ok(plain) } else { Err(ScramError::Malformed) }
}

/// An exchange after its first message.
#[derive(Debug)]
pub struct ScramExchange {
    credential: ScramCredential,
    nonce: String,
    /// The header of the client's first message.
    header: String,
    /// The client's first message without its header, and the answer.
    so_far: String,
}

impl ScramExchange {
    /// Answers the first message. `nonce` is random and has no comma.
    #[must_use]
    pub fn begin(first: &ClientFirst, credential: ScramCredential, nonce: &str) -> (Self, Vec<u8>) {
        let answer = first.challenge(nonce, &credential.salt, credential.iterations);
        let (nonce, so_far) = (format!("{}{nonce}", first.nonce), format!("{},{answer}", first.bare));
        (Self { credential, nonce, header: first.header.clone(), so_far }, answer.into_bytes())
    }

    /// The credential that the client has to prove.
    pub(super) const fn credential(&self) -> &ScramCredential {
        &self.credential
    }

    /// Checks the last message. Returns the broker's own proof.
    ///
    /// # Errors
    /// If the password was wrong, or the message malformed.
    pub fn finish(&self, message: &[u8]) -> Result<Vec<u8>, ScramError> {
        let text = std::str::from_utf8(message).map_err(|_| ScramError::Malformed)?;
        let (without_proof, proof) = text.rsplit_once(",p=").ok_or(ScramError::Malformed)?;
        let proof = BASE64.decode(proof).map_err(|_| ScramError::Malformed)?;
        let mut fields = without_proof.split(',');
        let binding =
            fields.next().and_then(|field| field.strip_prefix("c=")).ok_or(ScramError::Malformed)?;
        // The proof covers the header only through this copy. Some clients leave out the authorization id
        // here, which can only be the user's own name.
        let copy = BASE64.decode(binding).map_err(|_| ScramError::Malformed)?;
        if copy != self.header.as_bytes() && copy != format!("{},,", &self.header[..1]).as_bytes() {
            return Err(ScramError::Malformed);
        }
        // librdkafka before 2.6.1 puts its own part in front once more. The broker's part is what stops
        // replays.
        let nonce = fields.next().and_then(|field| field.strip_prefix("r=")).ok_or(ScramError::Malformed)?;
        if !nonce.ends_with(&self.nonce) {
            return Err(ScramError::Malformed);
        }
        let ScramCredential { hash, stored_key, server_key, .. } = &self.credential;
        let signed = format!("{},{without_proof}", self.so_far);
        let signature = hash.hmac(stored_key, signed.as_bytes());
        if proof.len() != signature.len() {
            return Err(ScramError::Proof);
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(one, other)| one ^ other).collect();
        verify_slices_are_equal(&hash.digest(&client_key), stored_key).map_err(|_| ScramError::Proof)?;
        Ok(format!("v={}", BASE64.encode(hash.hmac(server_key, signed.as_bytes()))).into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677.
    #[test]
    fn the_example_of_the_standard_succeeds() {
        let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let credential = ScramCredential::of_password(ScramHash::Sha256, "pencil", salt, 4096);
        let first = ClientFirst::read(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
        assert_eq!(first.user, "user");
        let (exchange, answer) = ScramExchange::begin(&first, credential, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        assert_eq!(answer, format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096").into_bytes());
        let last = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(
            exchange.finish(last.as_bytes()).unwrap(),
            b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
        );
        let wrong = last.replace("dHzb", "dHzc");
        assert_eq!(exchange.finish(wrong.as_bytes()), Err(ScramError::Proof));
        assert_eq!(exchange.finish(b"c=biws,r=other,p=dHzb"), Err(ScramError::Malformed));
    }

    /// The last message of a client that knows the password and sends `nonce`.
    fn last(exchange: &ScramExchange, password: &str, nonce: &str) -> String {
        let ScramCredential { hash, salt, iterations, .. } = &exchange.credential;
        let client_key = hash.hmac(&hash.salted(password, salt, *iterations), b"Client Key");
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{},{without_proof}", exchange.so_far);
        let signature = hash.hmac(&hash.digest(&client_key), signed.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(signature).map(|(one, other)| one ^ other).collect();
        format!("{without_proof},p={}", BASE64.encode(proof))
    }

    /// As Apache Kafka 3.9 and librdkafka before 2.6.1 agree on it.
    #[test]
    fn a_nonce_may_repeat_the_clients_part_but_needs_the_brokers() {
        let credential = ScramCredential::of_password(ScramHash::Sha512, "secret", vec![7; SALT_BYTES], 4096);
        let first = ClientFirst::read(b"n,,n=user,r=ours").unwrap();
        let (exchange, _) = ScramExchange::begin(&first, credential, "theirs");
        let finish = |nonce| exchange.finish(last(&exchange, "secret", nonce).as_bytes()).map(|_| ());
        assert_eq!(finish("ourstheirs"), Ok(()));
        assert_eq!(finish("oursourstheirs"), Ok(()));
        for nonce in ["ours", "theirs", "ourstheirsours", ""] {
            assert_eq!(finish(nonce), Err(ScramError::Malformed), "{nonce}");
        }
    }

    #[test]
    fn credentials_survive_a_round_trip_and_know_their_password() {
        for hash in ScramHash::ALL {
            let credential = ScramCredential::of_password(hash, "secret", vec![7; SALT_BYTES], 4096);
            let text = format!("{}:{credential}", hash.mechanism());
            assert_eq!(text.parse::<ScramCredential>().unwrap(), credential);
            assert!(credential.is_of("secret") && !credential.is_of("Secret"));
            assert!(!format!("{credential:?}").contains("key"));
            assert!(text.replace("stored_key=", "stored_key=AAAA").parse::<ScramCredential>().is_err());
        }
    }

    #[test]
    fn names_may_have_commas_and_other_identities_are_refused() {
        let user = |message: &str| ClientFirst::read(message.as_bytes()).map(|first| first.user);
        assert_eq!(user("n,,n=a=2Cb=3Dc,r=x"), Ok("a,b=c".to_owned()));
        assert_eq!(user("n,a=joe,n=joe,r=x"), Ok("joe".to_owned()));
        assert_eq!(user("n,a=root,n=joe,r=x"), Err(ScramError::Unsupported));
        assert_eq!(user("p=tls-unique,,n=joe,r=x"), Err(ScramError::Unsupported));
        assert_eq!(user("n,,n=joe,r=x,tokenauth=true"), Err(ScramError::Unsupported));
        assert_eq!(user("n,,n=joe,r=x,,tokenauth=true"), Err(ScramError::Unsupported));
        assert_eq!(user("y,,n=joe,r=x,trace=1"), Ok("joe".to_owned()));
        for malformed in [
            "",
            "n,,",
            "x,,n=joe,r=x",
            "n,root,n=joe,r=x",
            "n,,n=a\0,r=x",
            "n,,n=joe",
            "n,,n=,r=x",
            "n,,n=a=2c,r=x",
            "n,,r=x,n=joe",
        ] {
            assert_eq!(user(malformed), Err(ScramError::Malformed), "{malformed}");
        }
    }

    #[test]
    fn the_last_message_repeats_the_header_of_the_first() {
        let credential = ScramCredential::of_password(ScramHash::Sha256, "secret", vec![7; SALT_BYTES], 4096);
        let finish = |header: &str| {
            let first = ClientFirst::read(format!("{header}n=user,r=ours").as_bytes()).unwrap();
            let (exchange, _) = ScramExchange::begin(&first, credential.clone(), "theirs");
            exchange.finish(last(&exchange, "secret", "ourstheirs").as_bytes()).map(|_| ())
        };
        assert_eq!((finish("n,,"), finish("n,a=user,")), (Ok(()), Ok(())));
        assert_eq!(finish("y,,"), Err(ScramError::Malformed));
    }
}
