//! Subjects as Java writes them, and mapping rules as Kafka applies them.

use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

use super::*;

fn subject(attributes: Vec<(DnType, DnValue)>) -> String {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    for (kind, value) in attributes {
        params.distinguished_name.push(kind, value);
    }
    let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    distinguished_name(certificate.der()).unwrap()
}

#[test]
fn a_subject_is_reversed_escaped_and_numbers_what_has_no_name() {
    let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
    let written = subject(vec![
        (DnType::CountryName, "DE".into()),
        (
            DnType::OrganizationName,
            DnValue::BmpString("Acme, Inc.".try_into().unwrap()),
        ),
        (DnType::CommonName, " a+b=c ".into()),
        (email, DnValue::Ia5String("a@b".try_into().unwrap())),
    ]);
    assert_eq!(
        written,
        r"1.2.840.113549.1.9.1=#1603614062,CN=\ a\+b\=c\ ,O=Acme\, Inc.,C=DE"
    );
    assert_eq!(distinguished_name(b"no certificate"), None);
}

#[test]
fn the_first_rule_that_matches_the_whole_subject_names_the_user() {
    let rules = r"RULE:^CN=(.*?),OU=Services.*$/$1/L, RULE:CN=(\w+),OU=(\w+)/$1@$2$30/U,RULE:O=(?<o>.*)/${o}\/x/ , DEFAULT";
    let rules = MappingRules::parse(rules).unwrap();
    for (subject, name) in [
        ("CN=Billing,OU=Services,O=Acme", "billing"),
        ("CN=bob,OU=ops", "BOB@OPS$30"),
        ("O=Acme", "Acme/x"),
        ("CN=bob,OU=ops,O=Acme", "CN=bob,OU=ops,O=Acme"),
    ] {
        assert_eq!(rules.apply(subject).as_deref(), Some(name));
    }
    assert_eq!(
        MappingRules::parse("RULE:CN=a/b/").unwrap().apply("CN=ab"),
        None
    );
}

#[test]
fn a_broken_rule_is_named() {
    for (rules, named) in [
        ("DEFAULT,RULE:a/b", "RULE:a/b"),
        ("default", "default"),
        ("RULE:(?=a)/b/", "(?=a)"),
    ] {
        let error = MappingRules::parse(rules).unwrap_err().to_string();
        assert!(error.contains(&format!("`{named}`")), "{error}");
    }
}
