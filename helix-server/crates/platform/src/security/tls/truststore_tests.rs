//! Whom a truststore lets in.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate_advice::explained;
use super::truststore::Truststore;

const CA: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);

struct Owner {
    params: CertificateParams,
    key: KeyPair,
    certificate: CertificateDer<'static>,
}

fn owner(name: &str, by: Option<&Owner>, change: impl FnOnce(&mut CertificateParams)) -> Owner {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    change(&mut params);
    let key = KeyPair::generate().unwrap();
    let certificate = match by {
        Some(by) => params.signed_by(&key, &Issuer::from_params(&by.params, &by.key)),
        None => params.self_signed(&key),
    };
    Owner { certificate: certificate.unwrap().der().clone(), params, key }
}

/// The verdicts on a chain as that of a client, and as that of the server `host`.
fn verdicts(listed: &[&Owner], chain: &[&Owner], host: &str) -> [Result<(), String>; 2] {
    let store = Truststore::of_readable(listed.iter().map(|it| it.certificate.clone()));
    let chain = Vec::from_iter(chain.iter().map(|it| it.certificate.clone()));
    let (shown, issuers, now) = (&chain[0], &chain[1..], UnixTime::now());
    let client = store.clone().for_clients(true).unwrap().verify_client_cert(shown, issuers, now);
    let server =
        store.for_servers(true).verify_server_cert(shown, issuers, &host.try_into().unwrap(), &[], now);
    [client.map(drop), server.map(drop)].map(|verdict| verdict.map_err(|error| explained(&error)))
}

fn accepts(listed: &[&Owner], chain: &[&Owner]) -> [bool; 2] {
    verdicts(listed, chain, "localhost").map(|verdict| verdict.is_ok())
}

#[test]
fn a_certificate_that_is_no_authority_vouches_for_itself_alone() {
    let root = owner("root", None, |it| it.is_ca = CA);
    let kinds: [fn(&mut CertificateParams); 4] = [
        |it| it.is_ca = IsCa::NoCa,
        |it| it.is_ca = IsCa::ExplicitNoCa,
        |it| it.key_usages = vec![KeyUsagePurpose::KeyCertSign],
        |it| (it.is_ca, it.key_usages) = (CA, vec![KeyUsagePurpose::DigitalSignature]),
    ];
    for (kind, by) in kinds.into_iter().flat_map(|kind| [(kind, None), (kind, Some(&root))]) {
        let bob = owner("bob", by, kind);
        let forged = owner("admin", Some(&bob), |_| ());
        let forged_ca = owner("between", Some(&bob), |it| it.is_ca = CA);
        let below_it = owner("admin", Some(&forged_ca), |_| ());
        for listed in [&[&bob][..], &[&bob, &root]] {
            assert_eq!(accepts(listed, &[&bob]), [true; 2]);
            for chain in [&[&forged][..], &[&forged, &bob], &[&below_it, &forged_ca, &bob]] {
                assert_eq!(accepts(listed, chain), [false; 2]);
            }
            for verdict in verdicts(listed, &[&forged], "localhost") {
                assert!(verdict.unwrap_err().contains("no authority"));
            }
        }
        assert_eq!(accepts(&[&root], &[&forged, &bob]), [false; 2]);
    }
}

#[test]
fn an_authority_vouches_through_other_authorities() {
    let root = owner("root", None, |it| it.is_ca = CA);
    let between = owner("between", Some(&root), |it| {
        (it.is_ca, it.key_usages) = (CA, vec![KeyUsagePurpose::KeyCertSign]);
    });
    let (alice, bob) = (owner("alice", Some(&between), |_| ()), owner("bob", None, |_| ()));
    assert_eq!(accepts(&[&bob, &root], &[&alice, &between]), [true; 2]);
    assert_eq!(accepts(&[&between], &[&alice]), [true; 2]);
    assert_eq!(accepts(&[&root], &[&alice]), [false; 2]);
    assert_eq!(accepts(&[&root], &[&bob]), [false; 2]);
}

#[test]
fn a_listed_certificate_keeps_its_dates_its_usage_and_its_hosts() {
    let alone = |change: fn(&mut CertificateParams)| {
        let bob = owner("bob", None, change);
        accepts(&[&bob], &[&bob])
    };
    assert_eq!(alone(|it| it.not_after = date_time_ymd(2001, 1, 1)), [false; 2]);
    assert_eq!(alone(|it| it.not_before = date_time_ymd(3000, 1, 1)), [false; 2]);
    assert_eq!(alone(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]), [true, false]);
    assert_eq!(alone(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]), [false, true]);
    let bob = owner("bob", None, |_| ());
    assert_eq!(verdicts(&[&bob], &[&bob], "other.example").map(|it| it.is_ok()), [true, false]);

    let expired = owner("bob", None, |it| it.not_after = date_time_ymd(2001, 1, 1));
    assert_eq!(accepts(&[&expired], &[&owner("bob", Some(&expired), |_| ())]), [false; 2]);
}

#[test]
fn clients_learn_each_issuer_once() {
    let (root, unlisted) =
        (owner("root", None, |it| it.is_ca = CA), owner("unlisted", None, |it| it.is_ca = CA));
    let clients = [Some(&root), Some(&unlisted), None].map(|by| owner("self", by, |_| ()).certificate);
    let verifier =
        Truststore::of_readable(clients.into_iter().chain([root.certificate])).for_clients(true).unwrap();
    let names = verifier.root_hint_subjects().iter().map(|it| super::subject::Subject::of_name(it.as_ref()));
    assert_eq!(Vec::from_iter(names.map(|it| it.unwrap().name)), ["CN=root", "CN=unlisted", "CN=self"]);
}
