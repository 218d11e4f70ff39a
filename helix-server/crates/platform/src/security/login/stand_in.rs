//! What a node tells a client that names a user without a credential, so that the name looks like a known one.
//!
//! A stand-in has a salt and a number of iterations, but no keys. So there is no proof that it could accept.

use std::collections::BTreeSet;
use std::fmt;

use rand::TryRng;
use rand::rngs::SysRng;

use super::scram::{DEFAULT_ITERATIONS, SALT_BYTES, ScramCredential, ScramHash};
use crate::ordered::CollectOrdered;

/// The most credentials whose forms a login looks at.
const MAX_SAMPLED: usize = 256;
const BASE_36: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// The secret from which the salts of stand-ins follow. Known users keep their salts across nodes and
/// restarts, so this has to stay the same too.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SaltSecret([u8; 32]);

impl fmt::Debug for SaltSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SaltSecret")
    }
}

impl SaltSecret {
    /// Derives it from bytes that all nodes know and strangers can't guess.
    #[must_use]
    pub fn of(shared: &[u8]) -> Self {
        let mut secret = [0; 32];
        secret.copy_from_slice(&ScramHash::Sha256.hmac(b"salts of stand-ins", shared));
        Self(secret)
    }

    /// For users that are not those of a cluster yet.
    pub(super) fn random() -> Self {
        let mut secret = [0; 32];
        // The generator of aws-lc would delay each start while it gathers entropy.
        SysRng.try_fill_bytes(&mut secret).expect("the system has random numbers");
        Self(secret)
    }

    fn derive(&self, purpose: &str, name: &str) -> Vec<u8> {
        ScramHash::Sha512.hmac(&self.0, format!("{purpose}\0{name}").as_bytes())
    }
}

/// What a salt and its iterations tell about the tool that made a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Form {
    iterations: u32,
    /// `None` for Kafka's tools, whose salts are numbers of 130 bits in base 36.
    salt_bytes: Option<usize>,
}

impl Form {
    const OWN: Self = Self { iterations: DEFAULT_ITERATIONS, salt_bytes: Some(SALT_BYTES) };

    fn of(credential: &ScramCredential) -> Self {
        let salt = &credential.salt;
        let is_number = (20..=26).contains(&salt.len()) && salt.iter().all(|digit| BASE_36.contains(digit));
        Self { iterations: credential.iterations, salt_bytes: (!is_number).then_some(salt.len()) }
    }

    fn label(self, hash: ScramHash) -> String {
        format!("{} {} {}", hash.mechanism(), self.iterations, self.salt_bytes.unwrap_or(0))
    }
}

/// The public part of a credential that does not exist.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StandIn {
    pub(super) salt: Vec<u8>,
    pub(super) iterations: u32,
}

impl StandIn {
    /// The stand-in for a name. It has the form of one of the `known` credentials, but nothing of their keys
    /// or salts.
    pub(super) fn new<'a>(
        secret: &SaltSecret,
        name: &str,
        hash: ScramHash,
        known: impl Iterator<Item = &'a ScramCredential>,
    ) -> Self {
        let forms: BTreeSet<Form> =
            known.take(MAX_SAMPLED).filter(|one| one.hash == hash).map(Form::of).collect_set();
        // Each name ranks the forms in its own order, so another user of a known form changes no stand-in.
        let form = forms.into_iter().max_by_key(|form| secret.derive(&form.label(hash), name));
        let form = form.unwrap_or(Form::OWN);
        let label = form.label(hash);
        let bytes = (0_u32..).flat_map(|block| secret.derive(&format!("{label} {block}"), name));
        let salt = match form.salt_bytes {
            Some(salt_bytes) => bytes.take(salt_bytes).collect(),
            None => base_36_of_130_bits(bytes.take(17).collect()),
        };
        Self { salt, iterations: form.iterations }
    }
}

fn base_36_of_130_bits(mut number: Vec<u8>) -> Vec<u8> {
    number[0] &= 0b11;
    let mut digits = Vec::new();
    while number.iter().any(|byte| *byte != 0) {
        let mut rest = 0;
        for byte in &mut number {
            let dividend = rest * 256 + usize::from(*byte);
            (*byte, rest) = ((dividend / 36) as u8, dividend % 36);
        }
        digits.insert(0, BASE_36[rest]);
    }
    digits
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: ScramHash = ScramHash::Sha512;

    fn credential(password: &str, salt: &[u8], iterations: u32) -> ScramCredential {
        ScramCredential::of_salted(HASH, password.as_bytes(), salt.to_vec(), iterations)
    }

    fn stand_in(cluster: &str, name: &str, known: &[ScramCredential]) -> StandIn {
        StandIn::new(&SaltSecret::of(cluster.as_bytes()), name, HASH, known.iter())
    }

    #[test]
    fn a_salt_follows_from_cluster_and_name_and_from_no_user() {
        let [one, other] = [("a", 1), ("b", 2)]
            .map(|(password, salt)| credential(password, &[salt; SALT_BYTES], DEFAULT_ITERATIONS));
        let bob = stand_in("first", "bob", &[]);
        assert_eq!((bob.salt.len(), bob.iterations), (SALT_BYTES, DEFAULT_ITERATIONS));
        assert_eq!(bob, stand_in("first", "bob", std::slice::from_ref(&one)));
        assert_eq!(bob, stand_in("first", "bob", &[other, one]));
        assert_ne!(bob, stand_in("first", "carol", &[]));
        assert_ne!(bob, stand_in("second", "bob", &[]));
    }

    #[test]
    fn stand_ins_have_the_forms_of_known_users() {
        let known = [credential("a", b"1b3dkq0z8m2xw7c5vtnr94yhj6", 4096), credential("b", &[9; 100], 5000)];
        let form = |number: u32| {
            let StandIn { salt, iterations } = stand_in("first", &number.to_string(), &known);
            assert!(salt.len() != 26 || salt[0] == b'1', "more than 130 bits");
            Form::of(&credential("", &salt, iterations))
        };
        let forms: BTreeSet<Form> = (0..50).map(form).collect();
        assert_eq!(forms, known.iter().map(Form::of).collect());
    }
}
