//! The differences between a client file of librdkafka, which kcat and many clients use, and one of
//! Kafka's Java client.

/// These values of `ssl.ca.location` stand for the system's CA certificates, which are the default.
/// Any other directory is refused.
const SYSTEM_TRUST: [&str; 4] = [
    "probe",
    "/etc/ssl/certs",
    "/etc/pki/tls/certs",
    "/usr/lib/ssl/certs",
];
const TRUST: &[&str] = &["ssl.truststore.location", "ssl.truststore.certificates"];
const IDENTITY: &[&str] = &["ssl.keystore.location", "ssl.keystore.certificate.chain"];

/// librdkafka's name, Java's name, and Java's other settings for the same purpose. In a file for
/// both clients, Java's settings win.
const NAMES: [(&str, &str, &[&str]); 9] = [
    ("metadata.broker.list", "bootstrap.servers", &[]),
    ("sasl.mechanisms", "sasl.mechanism", &["sasl.jaas.config"]),
    (
        "sasl.oauthbearer.client.id",
        "sasl.oauthbearer.client.credentials.client.id",
        &[],
    ),
    (
        "sasl.oauthbearer.client.secret",
        "sasl.oauthbearer.client.credentials.client.secret",
        &[],
    ),
    ("ssl.ca.location", "ssl.truststore.location", TRUST),
    ("ssl.ca.pem", "ssl.truststore.certificates", TRUST),
    (
        "ssl.certificate.location",
        "ssl.keystore.location",
        IDENTITY,
    ),
    (
        "ssl.certificate.pem",
        "ssl.keystore.certificate.chain",
        IDENTITY,
    ),
    ("ssl.key.pem", "ssl.keystore.key", &["ssl.key.location"]),
];
/// The credentials that only librdkafka has. It reads a backslash in them as an ordinary character.
const VERBATIM: [&str; 3] = [
    "sasl.username=",
    "sasl.password=",
    "sasl.oauthbearer.client.secret=",
];

pub(super) fn escape_passwords(text: &str) -> String {
    let lines = text.split_inclusive(['\n', '\r']).map(|line| {
        if VERBATIM
            .iter()
            .any(|key| line.trim_start().starts_with(key))
        {
            line.replace('\\', r"\\")
        } else {
            line.to_owned()
        }
    });
    lines.collect()
}

pub(super) fn with_java_names(mut pairs: Vec<(String, String)>) -> Vec<(String, String)> {
    for (name, java, others) in NAMES {
        let Some((_, value)) = pairs.iter().rfind(|(key, _)| key == name) else {
            continue;
        };
        let is_default =
            name == "ssl.ca.location" && SYSTEM_TRUST.contains(&value.trim().trim_end_matches('/'));
        if !is_default
            && !pairs
                .iter()
                .any(|(key, _)| key == java || others.contains(&key.as_str()))
        {
            pairs.push((java.to_owned(), value.clone()));
        }
    }
    pairs
}

#[cfg(test)]
mod tests {
    use crate::security::Lookup;
    use crate::security::sasl::{Mechanism, PasswordLogin, TokenLogin, TokenOrigin};
    use crate::security::tls::{Store, TlsConfig};

    fn with_settings(text: &str, check: impl Fn(&Lookup<'_>)) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text.replace(' ', "\r\n")).unwrap();
        let pairs = crate::source::file::read_client(file.path()).unwrap();
        check(&Lookup::new(&|name| {
            Some(pairs.iter().rfind(|(key, _)| key == name)?.1.clone())
        }));
    }

    #[test]
    fn a_password_keeps_its_backslashes_and_quotes() {
        with_settings(
            r#"sasl.username=CORP\user sasl.password=a"\n\ sasl.mechanisms=PLAIN"#,
            |settings| {
                let login = PasswordLogin::resolve(settings, Mechanism::Plain)
                    .unwrap()
                    .unwrap();
                assert_eq!(
                    (&*login.user, login.password.expose()),
                    (r"CORP\user", r#"a"\n\"#)
                );
                assert_eq!(settings.text("sasl.mechanism").unwrap(), "PLAIN");
            },
        );
    }

    #[test]
    fn certificates_are_found_and_javas_settings_win() {
        for (text, trust) in [
            ("ssl.ca.location=ca", Some("ca")),
            ("ssl.ca.location=probe", None),
            ("ssl.ca.location=/tmp", Some("/tmp")),
            (
                "ssl.truststore.location=own ssl.ca.location=ca",
                Some("own"),
            ),
        ] {
            with_settings(
                &format!("{text} ssl.certificate.location=c ssl.key.location=k"),
                |settings| {
                    let tls = TlsConfig::resolve(settings).unwrap();
                    assert_eq!(tls.trust, trust.map(|it| Store::File(it.into())));
                    assert_eq!(tls.identity, ["c", "k"].map(|it| Store::File(it.into())));
                },
            );
        }
    }

    #[test]
    fn a_token_endpoint_gets_its_client_and_its_extensions() {
        let text = "~token.endpoint.url=https://idp.example ~client.id=me ~client.secret=s ~extensions=a=1,b=2";
        with_settings(&text.replace('~', "sasl.oauthbearer."), |settings| {
            let login = TokenLogin::resolve(settings).unwrap();
            assert!(matches!(login.origin, TokenOrigin::Endpoint(it) if it.id == "me"));
            assert_eq!(login.extensions["b"], "2");
        });
    }
}
