//! The client's part of SCRAM (RFC 5802).

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use helix_platform::security::login::scram::{MIN_ITERATIONS, ScramHash};

/// A broker that asks for more would only waste the client's time.
const MAX_ITERATIONS: u32 = 1_000_000;

/// An exchange in which the client has sent its first message.
pub(super) struct Exchange<'a> {
    hash: ScramHash,
    password: &'a str,
    nonce: String,
    first: String,
}

impl<'a> Exchange<'a> {
    /// Begins an exchange. `nonce` is random and has no comma. Returns the first message, too.
    pub(super) fn begin(hash: ScramHash, user: &str, password: &'a str, nonce: String) -> (Self, String) {
        let first = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        let message = format!("n,,{first}");
        (Self { hash, password, nonce, first }, message)
    }

    /// Answers the broker's first message. Also returns the answer of a broker that knows the user.
    pub(super) fn answer(&self, message: &str) -> Result<(String, String), String> {
        let field = |name: &str| {
            let found = message.split(',').find_map(|field| field.strip_prefix(name));
            found.ok_or_else(|| format!("its SCRAM message has no {name}"))
        };
        let nonce = field("r=")?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err("it answers another login".to_owned());
        }
        let salt = BASE64.decode(field("s=")?).map_err(|error| format!("its salt is invalid: {error}"))?;
        let iterations = field("i=")?.parse().unwrap_or(0);
        if !(MIN_ITERATIONS..=MAX_ITERATIONS).contains(&iterations) {
            return Err(format!(
                "it asks for {iterations} iterations; {MIN_ITERATIONS} to {MAX_ITERATIONS} are safe"
            ));
        }
        let salted = self.hash.salted(self.password, &salt, iterations);
        let client_key = self.hash.hmac(&salted, b"Client Key");
        let unsigned = format!("c=biws,r={nonce}");
        let signed = format!("{},{message},{unsigned}", self.first);
        let signature = self.hash.hmac(&self.hash.digest(&client_key), signed.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(signature).map(|(one, other)| one ^ other).collect();
        let server_key = self.hash.hmac(&salted, b"Server Key");
        let expected = format!("v={}", BASE64.encode(self.hash.hmac(&server_key, signed.as_bytes())));
        Ok((format!("{unsigned},p={}", BASE64.encode(proof)), expected))
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::security::login::scram::{ClientFirst, ScramCredential, ScramError, ScramExchange};

    use super::*;

    /// The example of RFC 7677.
    #[test]
    fn the_example_of_the_standard_succeeds() {
        let (exchange, first) =
            Exchange::begin(ScramHash::Sha256, "user", "pencil", "rOprNGfwEbeRWgbNEkqO".to_owned());
        assert_eq!(first, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let answer = exchange.answer(&format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")).unwrap();
        assert_eq!(answer.0, format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(answer.1, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn the_broker_accepts_the_right_password_alone() {
        let login = |password| {
            let credential = ScramCredential::new(ScramHash::Sha512, "secret", MIN_ITERATIONS);
            let (client, first) = Exchange::begin(ScramHash::Sha512, "a,b=c", password, "ours".to_owned());
            let first = ClientFirst::read(first.as_bytes())?;
            assert_eq!(first.user, "a,b=c");
            let (broker, answer) = ScramExchange::begin(&first, credential, "theirs");
            let (last, expected) = client.answer(std::str::from_utf8(&answer).unwrap()).unwrap();
            broker.finish(last.as_bytes()).map(|proof| proof == expected.as_bytes())
        };
        assert_eq!(login("secret"), Ok(true));
        assert_eq!(login("wrong"), Err(ScramError::Proof));
    }

    #[test]
    fn brokers_can_neither_replay_nor_weaken_a_login() {
        let (exchange, _) = Exchange::begin(ScramHash::Sha256, "user", "p", "ours".to_owned());
        for refused in
            ["r=other,s=AAAA,i=4096", "r=ours,s=AAAA,i=4096", "r=oursx,s=AAAA,i=1", "r=oursx,i=4096"]
        {
            assert!(exchange.answer(refused).is_err(), "{refused}");
        }
    }
}
