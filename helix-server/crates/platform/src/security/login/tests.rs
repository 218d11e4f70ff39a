//! Logins with arbitrary users, mechanisms and messages, while the users change.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::engine::general_purpose::STANDARD as BASE64;
use proptest::prelude::*;

use super::*;
use crate::security::login::scram::ScramCredential;
use crate::security::login::users;

const NAMES: [&str; 3] = ["alice", "root", "a,b=c"];
const PASSWORDS: [&str; 2] = ["one", "two"];
/// Few, so that the test can try many logins.
const ITERATIONS: u32 = 2;

/// A user, a mechanism, and whether the credential is in the users file.
type Place = (&'static str, ScramHash, bool);
type Passwords = BTreeMap<Place, &'static str>;

fn credential((name, hash, _): Place, password: &str) -> ScramCredential {
    ScramCredential::of_password(hash, password, name.as_bytes().to_vec(), ITERATIONS)
}

fn users_of(passwords: &Passwords) -> Users {
    let (mut lines, mut stored) = (Vec::new(), BTreeMap::<String, Vec<_>>::new());
    for (place, password) in passwords {
        match (*place, credential(*place, password)) {
            ((name, _, true), credential) => lines.push(users::line(name, &credential)),
            ((name, ..), credential) => stored.entry(name.to_owned()).or_default().push(credential),
        }
    }
    Users::parse("users".as_ref(), &lines.join("\n")).unwrap().and(&Arc::new(stored.into_iter().collect()))
}

/// The password that counts for a user with this mechanism.
fn password_of(passwords: &Passwords, name: &'static str, mechanism: Mechanism) -> Option<&'static str> {
    let is_in_file = passwords.keys().any(|(known, _, is_in_file)| *known == name && *is_in_file);
    let of = |hash| passwords.get(&(name, hash, is_in_file)).copied();
    match mechanism {
        Mechanism::Scram(hash) => of(hash),
        Mechanism::Plain => of(ScramHash::Sha512).or(of(ScramHash::Sha256)),
        Mechanism::OauthBearer => None,
    }
}

#[derive(Clone, Debug)]
enum Act {
    Change(Place, Option<&'static str>),
    First(&'static str),
    Proof(&'static str),
    /// A proof that follows from the server key of a user, or from no key at all.
    Forged(Option<Place>),
    Plain(&'static str, &'static str),
    /// A message that any of the clients has sent before.
    Replay(prop::sample::Index),
    Bytes(Vec<u8>),
}

fn place() -> impl Strategy<Value = Place> {
    (prop::sample::select(&NAMES[..]), prop::sample::select(&ScramHash::ALL[..]), any::<bool>())
}

fn act() -> impl Strategy<Value = Act> {
    let (name, password) = (|| prop::sample::select(&NAMES[..]), || prop::sample::select(&PASSWORDS[..]));
    prop_oneof![
        2 => (place(), prop::option::of(password())).prop_map(|(place, password)| Act::Change(place, password)),
        5 => name().prop_map(Act::First),
        4 => password().prop_map(Act::Proof),
        2 => prop::option::of(place()).prop_map(Act::Forged),
        2 => (name(), password()).prop_map(|(name, password)| Act::Plain(name, password)),
        1 => any::<prop::sample::Index>().prop_map(Act::Replay),
        1 => prop::collection::vec(any::<u8>(), 0..8).prop_map(Act::Bytes),
    ]
}

/// A message, with the name and the password that its sender has put into it.
#[derive(Clone, Default)]
struct Message {
    bytes: Vec<u8>,
    name: Option<&'static str>,
    password: Option<&'static str>,
}

struct Client {
    login: Login,
    /// The name of the first message, that message without its header, and the answer.
    challenged: Option<(&'static str, String, String)>,
}

impl Client {
    fn proof(&self, salted: impl Fn(ScramHash, &str, &[u8], u32) -> Vec<u8>) -> Message {
        let (Some((name, first, answer)), Mechanism::Scram(hash)) =
            (&self.challenged, self.login.mechanism())
        else {
            return Message { bytes: b"c=biws,r=x,p=AAAA".to_vec(), ..Message::default() };
        };
        let field = |name: &str| answer.split(',').find_map(|field| field.strip_prefix(name)).unwrap();
        let salted = salted(hash, name, &BASE64.decode(field("s=")).unwrap(), field("i=").parse().unwrap());
        let (key, last) = (hash.hmac(&salted, b"Client Key"), format!("c=biws,r={}", field("r=")));
        let signature = hash.hmac(&hash.digest(&key), format!("{first},{answer},{last}").as_bytes());
        let proof: Vec<u8> = key.iter().zip(signature).map(|(one, other)| one ^ other).collect();
        Message {
            bytes: format!("{last},p={}", BASE64.encode(proof)).into_bytes(),
            name: Some(name),
            password: None,
        }
    }

    fn message(&self, act: &Act, passwords: &Passwords, sent: &[Message]) -> Message {
        let of =
            |text: String, name, password| Message { bytes: text.into_bytes(), name: Some(name), password };
        match act {
            Act::First(name) => {
                of(format!("n,,n={},r=x", name.replace('=', "=3D").replace(',', "=2C")), *name, None)
            }
            Act::Plain(name, password) => of(format!("\0{name}\0{password}"), *name, Some(*password)),
            Act::Proof(password) => Message {
                password: Some(password),
                ..self.proof(|hash, _, salt, iterations| hash.salted(password, salt, iterations))
            },
            Act::Forged(place) => {
                let server_key = place.and_then(|place @ (name, hash, _)| {
                    Some(hash.hmac(
                        &hash.salted(passwords.get(&place)?, name.as_bytes(), ITERATIONS),
                        b"Server Key",
                    ))
                });
                let key = server_key.unwrap_or_default();
                self.proof(|hash, name, _, _| hash.hmac(&key, format!("password:{name}").as_bytes()))
            }
            // A proof is worth nothing to a client that only repeats it.
            Act::Replay(index) if !sent.is_empty() => match index.get(sent).clone() {
                proof if proof.bytes.starts_with(b"c=") => Message { password: None, ..proof },
                other => other,
            },
            Act::Bytes(bytes) => Message { bytes: bytes.clone(), ..Message::default() },
            Act::Replay(_) | Act::Change(..) => Message::default(),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn a_login_succeeds_only_with_the_password_of_its_user(
        mut passwords in prop::collection::btree_map(place(), prop::sample::select(&PASSWORDS[..]), 0..8),
        mechanisms in prop::array::uniform2(prop::sample::select(&Mechanism::ALL[..])),
        acts in prop::collection::vec((0..2_usize, act()), 0..40),
    ) {
        let new = |mechanism| Client { login: Login::new(mechanism), challenged: None };
        let (mut clients, mut sent) = (mechanisms.map(new), Vec::new());
        for (number, act) in acts {
            if let Act::Change(place, password) = act {
                passwords.remove(&place);
                passwords.extend(password.map(|password| (place, password)));
                continue;
            }
            let (client, mechanism) = (&mut clients[number], mechanisms[number]);
            let message = client.message(&act, &passwords, &sent);
            let right = message.name.and_then(|name| password_of(&passwords, name, mechanism));
            let is_right = right.is_some() && right == message.password;
            match client.login.take(&message.bytes, &users_of(&passwords)) {
                Ok(Progress::Continue(answer)) => {
                    let first = String::from_utf8(message.bytes[3..].to_vec()).unwrap();
                    client.challenged = Some((message.name.unwrap(), first, String::from_utf8(answer).unwrap()));
                }
                outcome => {
                    if let Ok(Progress::Done(_, user)) = &outcome {
                        prop_assert!(is_right && Some(user.name()) == message.name, "{user} after {act:?}");
                    } else if mechanism == Mechanism::Plain && matches!(act, Act::Plain(..)) {
                        prop_assert!(!is_right, "{act:?} was refused");
                    }
                    prop_assert!(client.login.take(&message.bytes, &users_of(&passwords)).is_err(), "it has ended");
                    *client = new(mechanism);
                }
            }
            sent.push(message);
        }
    }
}

#[test]
fn a_password_that_changes_during_a_login_does_not_complete_it() {
    let place = ("alice", ScramHash::Sha256, false);
    let before: Passwords = [(place, "one")].into();
    let succeeds = |after: &Passwords| {
        let mut login = Login::new(Mechanism::Scram(place.1));
        let Ok(Progress::Continue(answer)) = login.take(b"n,,n=alice,r=x", &users_of(&before)) else {
            panic!()
        };
        let challenged = Some(("alice", "n=alice,r=x".to_owned(), String::from_utf8(answer).unwrap()));
        let mut client = Client { login, challenged };
        let proof = client.message(&Act::Proof("one"), &before, &[]);
        client.login.take(&proof.bytes, &users_of(after)).is_ok()
    };
    assert_eq!([&before, &[(place, "two")].into(), &Passwords::new()].map(succeeds), [true, false, false]);
}

#[test]
fn a_long_first_message_is_not_kept() {
    let begin = |bytes: usize| {
        let message = format!("{:x<bytes$}", "n,,n=alice,r=");
        Login::new(Mechanism::Scram(ScramHash::Sha256)).take(message.as_bytes(), &Users::default()).is_ok()
    };
    assert!(begin(MAX_SCRAM_FIRST_BYTES) && !begin(MAX_SCRAM_FIRST_BYTES + 1));
}
