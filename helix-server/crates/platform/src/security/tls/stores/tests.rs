//! Opens the stores that keytool and openssl have made.

use super::*;

fn file(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/../../tests/stores/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn passwords(of_store: Option<&str>, of_key: Option<&str>) -> StorePasswords {
    let of_store = of_store.map(str::to_owned);
    StorePasswords {
        prefix: "",
        key_store: of_store.clone(),
        key: of_key.map(str::to_owned),
        trust_store: of_store,
    }
}

fn right() -> StorePasswords {
    passwords(Some("store-secret"), Some("key-secret"))
}

#[test]
fn every_kind_of_keystore_has_the_key_and_its_chain() {
    let chain = pem::certificates(&file("node-aes.pem"));
    assert_eq!(chain.len(), 2);
    let check = |passwords: StorePasswords, name| {
        let opened = passwords.open_key_store(&file(name)).expect(name);
        assert_eq!(pem::certificates(&opened), chain, "{name}");
        let (key, provider) = (pem::private_key(&opened).unwrap(), crate::security::tls::provider(&[]));
        rustls::sign::CertifiedKey::from_der(chain.clone(), key, &provider).expect(name);
    };
    for name in [
        "node.jks",
        "node-pkcs12.jks",
        "node-java-8.p12",
        "node-openssl.p12",
        "node-aes.pem",
        "node-3des.pem",
    ] {
        check(right(), name);
    }
    check(passwords(None, None), "node-no-password.p12");
}

#[test]
fn every_kind_of_truststore_has_the_authority() {
    let authority = pem::certificates(&file("ca.pem"));
    for name in ["trust.jks", "trust.p12", "trust-java-8.p12", "trust-openssl.p12", "ca.pem"] {
        assert_eq!(pem::certificates(&right().open_trust_store(&file(name)).expect(name)), authority);
    }
    let unchecked = passwords(None, None).open_trust_store(&file("trust.jks")).unwrap();
    assert_eq!(pem::certificates(&unchecked), authority);
}

#[test]
fn the_issuers_of_a_key_are_not_trusted() {
    let trusted = pem::certificates(&right().open_trust_store(&file("node-pkcs12.jks")).unwrap());
    assert_eq!(trusted, pem::certificates(&file("node-aes.pem"))[..1]);
}

#[test]
fn an_error_names_the_property_to_correct() {
    let (of_store, of_key) = (|| "ssl.keystore.password".to_owned(), || "ssl.key.password".to_owned());
    for (name, passwords, expected) in [
        ("node.jks", passwords(Some("wrong"), Some("key-secret")), StoreError::WrongPassword(of_store())),
        ("node.jks", passwords(Some("store-secret"), None), StoreError::WrongPassword(of_key())),
        ("node-pkcs12.jks", passwords(Some("wrong"), None), StoreError::WrongPassword(of_store())),
        ("node-java-8.p12", passwords(None, None), StoreError::NoPassword(of_store())),
        ("node-3des.pem", passwords(None, None), StoreError::NoPassword(of_key())),
        ("trust.jks", right(), StoreError::NoKey),
    ] {
        assert_eq!(passwords.open_key_store(&file(name)), Err(expected), "{name}");
    }
    let wrong = passwords(Some("wrong"), None).open_trust_store(&file("trust.jks"));
    assert_eq!(wrong, Err(StoreError::WrongPassword("ssl.truststore.password".to_owned())));
}

#[test]
fn a_store_that_is_cut_off_is_refused() {
    for name in ["node.jks", "node-no-password.p12"] {
        let store = file(name);
        for length in jks::MAGIC.len()..store.len() {
            assert_eq!(passwords(None, None).open_trust_store(&store[..length]), Err(StoreError::Unreadable));
        }
    }
}
