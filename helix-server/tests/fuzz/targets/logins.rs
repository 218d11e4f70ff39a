//! The messages of a login or a sign-on, and the users file. No message but the right password makes a login
//! succeed.

use std::sync::LazyLock;
use std::time::Duration;

use helix_platform::config::access::listeners::OauthConfig;
use helix_platform::security::login::scram::{MIN_ITERATIONS, SALT_BYTES, ScramCredential, ScramHash};
use helix_platform::security::login::users::{self, Users};
use helix_platform::security::login::{Login, Mechanism, Progress, oauth};
use helix_platform::security::oidc::fuzzed::read_sign_on;
use jsonwebtoken::jwk::JwkSet;

use crate::support::allocations::within;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "logins", run, seeds };

const PASSWORD: &str = "password";
/// Separates the messages of an input.
const END: u8 = b'\n';

static OAUTH: LazyLock<OauthConfig> = LazyLock::new(|| OauthConfig {
    keys_url: String::new(),
    audiences: vec!["kafka".to_owned()],
    issuer: None,
    user_claim: "sub".to_owned(),
    clock_skew_s: 30,
    refresh: Duration::ZERO,
});

static USERS: LazyLock<Users> = LazyLock::new(|| {
    let lines = ScramHash::ALL.map(|hash| {
        let salt = vec![7; SALT_BYTES];
        users::line("alice", &ScramCredential::of_password(hash, PASSWORD, salt, MIN_ITERATIONS))
    });
    Users::parse("users".as_ref(), &lines.join("\n")).unwrap()
});

fn run(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    let Some(mechanism) = Mechanism::ALL.get(usize::from(*kind)) else {
        let text = String::from_utf8_lossy(rest);
        read_sign_on(rest);
        // A file that can be read has lines that can be written.
        if let Ok(credential) = text.parse::<ScramCredential>() {
            let line = users::line("bob", &credential);
            assert_eq!(Users::parse("users".as_ref(), &line).unwrap().in_file(), 1);
        }
        return drop(Users::parse("users".as_ref(), &text));
    };
    LazyLock::force(&USERS);
    if *mechanism == Mechanism::OauthBearer {
        let no_keys = JwkSet { keys: Vec::new() };
        let checked = oauth::token(rest).and_then(|token| oauth::verify(token, &no_keys, &OAUTH, 0));
        return assert!(checked.is_err());
    }
    let mut login = Login::new(*mechanism);
    for message in rest.split(|byte| *byte == END) {
        let taken = within(16 * input.len() + (16 << 10), || login.take(message, &USERS));
        match taken {
            Ok(Progress::Done(..)) => {
                let password = format!("\0{PASSWORD}");
                assert!(*mechanism == Mechanism::Plain && message.ends_with(password.as_bytes()));
            }
            Ok(Progress::Continue(_)) => {}
            Err(_) => return,
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let credential = USERS_LINE_WITHOUT_NAME;
    vec![
        b"\x00n,,n=alice,r=nonce\nc=biws,r=nonce,p=AAAA".to_vec(),
        b"\x01n,a=alice,n=alice,r=nonce\nc=biws,r=nonce,p=AAAA".to_vec(),
        b"\x02\0alice\0password".to_vec(),
        b"\x02\0bob\0password".to_vec(),
        b"\x03n,,\x01auth=Bearer a.b.c\x01\x01".to_vec(),
        format!("\x04{credential}").into_bytes(),
        b"\x04return=/%23/topics&code=c&iss=https://login.example".to_vec(),
        [&[4], DISCOVERY_AND_CLAIMS.as_bytes()].concat(),
        format!("\x04# comment\nalice:{credential}").into_bytes(),
    ]
}

const DISCOVERY_AND_CLAIMS: &str = r#"{"issuer":"https://login.example","authorization_endpoint":"https://a/b",
    "token_endpoint":"https://a/c","jwks_uri":"https://a/d","sub":"u","aud":[""],"iat":1,"groups":["ops"]}"#;
const USERS_LINE_WITHOUT_NAME: &str = "SCRAM-SHA-256:salt=AAAA,stored_key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=,server_key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=,iterations=4096";
