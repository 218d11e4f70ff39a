//! What access control reads besides logins: subjects, PEM, stores, JAAS, mapping rules, hosts, providers'
//! keys.

use helix_platform::config::access::jaas::read_jaas;
use helix_platform::security::acl::host;
use helix_platform::security::login::jwks;
use helix_platform::security::tls::certificate::Certificate;
use helix_platform::security::tls::pem;
use helix_platform::security::tls::principal_rules::PrincipalRules;
use helix_platform::security::tls::stores::open_stores;
use helix_platform::security::tls::subject::Subject;

use crate::support::allocations::within;
use crate::support::authority::Authority;
use crate::support::provider::Provider;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "credentials", run, seeds };

fn run(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    let text = String::from_utf8_lossy(rest);
    let most_bytes = 256 * input.len() + (64 << 10);
    match kind {
        0 => drop(within(most_bytes, || {
            (Subject::of_certificate(rest), Certificate::read(rest).map(|it| it.is_authority()))
        })),
        1 => drop(within(most_bytes, || Subject::of_name(rest))),
        2 => drop(within(most_bytes, || (pem::certificates(rest), pem::private_key(rest)))),
        3 => drop(within(most_bytes, || jwks::read_keys(rest))),
        4 => match host::address(&text) {
            Some(address) => assert!(host::is_same(&text, &address.to_string())),
            None => assert!(
                text == host::ANY_HOST || host::never_matches(&text).is_some() || text.starts_with("range:")
            ),
        },
        6 => open_stores(rest),
        7 => within(most_bytes, || read_jaas(&text)),
        _ => {
            let subject = Subject { name: r"CN=a\=b".to_owned(), alias: "CN=a=b".to_owned() };
            if let Ok(rules) = PrincipalRules::parse(&format!("RULE:CN=(.*)/{text}/")) {
                assert!(rules.principal(&subject).is_some());
            }
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let (key, certificate) = Authority::new().sign("alice");
    let inputs = [
        pem::certificates(certificate.as_bytes())[0].to_vec(),
        b"\x30\x0c\x31\x0a\x30\x08\x06\x03\x55\x04\x03\x0c\x01a".to_vec(),
        (key + &certificate).into_bytes(),
        Provider::new("1").keys().to_string().into_bytes(),
        b"fe80:0:0:0:0:0:0:1%eth0".to_vec(),
        br"$12\/${x}".to_vec(),
    ];
    let stores = [
        &include_bytes!("../../stores/node.jks")[..],
        include_bytes!("../../stores/node-no-password.p12"),
        include_bytes!("../../stores/node-3des.pem"),
    ];
    let inputs = (0..).zip(inputs).chain(stores.map(|store| (6, store.to_vec())));
    let inputs = inputs.chain([(7, br#"a.M required /* old */ user_a="\101\t" b='c' d=e; // end"#.to_vec())]);
    inputs.map(|(kind, input)| [vec![kind], input].concat()).collect()
}
