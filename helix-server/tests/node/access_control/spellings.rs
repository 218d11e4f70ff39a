//! Two spellings of one address, or of one subject, get the same decision.

use std::net::{IpAddr, Ipv6Addr};

use helix_platform::config::{Given, resolve};
use helix_platform::security::acl::authorizer::{Decision, decide};
use helix_platform::security::acl::{
    AccessRequest, Acl, AclTable, Operation, PatternKind, Permission, ResourceKind,
};
use helix_platform::security::principal::Principal;
use helix_platform::security::quota::{EntityName, QuotaChange, QuotaEntity, QuotaKey, QuotaTable, Rate};
use helix_platform::security::tls::principal_rules::PrincipalRules;
use helix_platform::security::tls::subject::Subject;
use proptest::prelude::*;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use x509_cert::der::Decode;

fn is_allowed(
    acls: &[(Permission, &str, &str)],
    super_users: &str,
    principal: &Principal,
    host: &str,
) -> bool {
    let (kind, operation) = (ResourceKind::Topic, Operation::Read);
    let acl = |(permission, user, host): &(Permission, &str, &str)| {
        let (name, principal, host) = ("t".to_owned(), format!("User:{user}"), (*host).to_owned());
        Acl { kind, pattern: PatternKind::Literal, name, principal, host, operation, permission: *permission }
    };
    let given = [("authorizer.class.name", "StandardAuthorizer"), ("super.users", super_users)];
    let config = resolve(given.map(|(name, value)| Given::by_set(name, value)).into()).unwrap().broker;
    let acls = AclTable::default().changed(&[], &acls.iter().map(acl).collect::<Vec<_>>());
    decide(&config, &acls, &AccessRequest { principal, host, operation, kind, name: "t" })
        == Decision::Allowed
}

fn quota(entity: QuotaEntity, key: QuotaKey) -> QuotaTable {
    let mut table = QuotaTable::default();
    table.alter(QuotaChange { entity, values: [(key, Rate::new(1.0))].into() });
    table
}

/// An address from a small set, so that two are often the same, and one of its spellings.
fn address() -> impl Strategy<Value = (IpAddr, String)> {
    let addresses = ["10.0.0.1", "10.0.0.2", "::1", "::a00:1", "fe80::a:0:0:b"]
        .map(|text| text.parse::<IpAddr>().unwrap());
    (prop::sample::select(addresses.to_vec()), 0..6_usize).prop_map(|(address, spelling)| {
        let long: Ipv6Addr = match address {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        };
        let java = long.segments().map(|part| format!("{part:x}")).join(":");
        let padded = long.segments().map(|part| format!("{part:04X}")).join(":");
        let all = [
            address.to_string(),
            long.to_string(),
            format!("{java}%eth0"),
            format!("{java}%2"),
            java,
            padded,
        ];
        (address, all[spelling].clone())
    })
}

/// A certificate with any of the attributes CN, O, e-mail address, serial number and title.
fn certificate() -> impl Strategy<Value = Vec<u8>> {
    let kinds = vec![
        vec![2, 5, 4, 3],
        vec![2, 5, 4, 10],
        vec![1, 2, 840, 113_549, 1, 9, 1],
        vec![2, 5, 4, 5],
        vec![2, 5, 4, 12],
    ];
    prop::collection::btree_map(prop::sample::select(kinds), "[a=#,+ \"\\\\é\n]{0,3}b", 1..4).prop_map(
        |attributes| {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            for (kind, value) in attributes {
                params.distinguished_name.push(DnType::CustomDnType(kind), value);
            }
            params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec()
        },
    )
}

proptest! {
    #[test]
    fn addresses_are_compared_and_not_their_texts((ruled, in_rule) in address(), (client, shown) in address()) {
        let (alice, is_meant) = (Principal::user("alice"), ruled == client);
        prop_assert_eq!(is_allowed(&[(Permission::Allow, "*", &in_rule)], "", &alice, &shown), is_meant);
        let all_but = [(Permission::Allow, "*", "*"), (Permission::Deny, "*", &*in_rule)];
        prop_assert_eq!(is_allowed(&all_but, "", &alice, &shown), !is_meant);
        let entity = QuotaEntity { ip: Some(EntityName::Named(in_rule.clone())), ..QuotaEntity::default() };
        let table = quota(entity, QuotaKey::Connections);
        prop_assert_eq!(table.of_address(&shown), table.of_address(&in_rule).filter(|_| is_meant));
        prop_assert!(table.of_address(&in_rule).is_some());
    }

    #[test]
    fn a_rule_in_either_spelling_applies_to_its_subject_alone(own in certificate(), other in certificate()) {
        let [subject, other] = [&own, &other].map(|certificate| Subject::of_certificate(certificate).unwrap());
        let earlier = x509_cert::Certificate::from_der(&own).unwrap().tbs_certificate().subject().to_string();
        for (client, spelled) in [&subject, &other].into_iter().flat_map(|client| [(client, &subject.name), (client, &earlier)]) {
            let (user, is_meant) = (PrincipalRules::default().principal(client).unwrap(), *client == subject);
            prop_assert_eq!(is_allowed(&[(Permission::Allow, spelled, "*")], "", &user, "::1"), is_meant);
            let all_but = [(Permission::Allow, "*", "*"), (Permission::Deny, &**spelled, "*")];
            prop_assert_eq!(is_allowed(&all_but, "", &user, "::1"), !is_meant);
            prop_assert_eq!(is_allowed(&[], &format!("User:{spelled}"), &user, "::1"), is_meant);
            let entity = QuotaEntity { user: Some(EntityName::Named(spelled.clone())), ..QuotaEntity::default() };
            let limit = quota(entity, QuotaKey::ProducedBytes).of_principal(QuotaKey::ProducedBytes, &user, "");
            prop_assert_eq!(limit.is_some(), is_meant);
            let rules = PrincipalRules::parse(&format!("RULE:{}/mapped/,DEFAULT", regex::escape(spelled))).unwrap();
            prop_assert_eq!(rules.principal(client).unwrap().name() == "mapped", is_meant);
        }
    }
}
