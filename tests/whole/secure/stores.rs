//! Key stores in the forms that Kafka reads, and their renewal through `kafka-configs`.

use std::net::TcpStream;

use ottla::config::security::Lookup;
use ottla::config::security::tls::TlsConfig;
use ottla::security::tls::ServerTls;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use rustls::pki_types::CertificateDer;

use super::secured;
use crate::lab::http::{http_get, http_socket};
use crate::lab::keys::{Authority, parameters};
use crate::lab::secured::PASSWORD;
use crate::lab::{Lab, until};

/// The error of loading a key store.
fn load(lab: &Lab, file: &str, password: &str) -> Option<String> {
    let given = |key: &str| match key {
        "ssl.keystore.location" => Some(lab.path(file).display().to_string()),
        "ssl.key.password" => Some(password.to_owned()),
        _ => None,
    };
    let config = TlsConfig::resolve(&Lookup::new(&given)).unwrap();
    ServerTls::server(&config)
        .err()
        .map(|error| error.to_string())
}

/// PBE-SHA1-3DES was refused, and with PBE-MD5-DES the right password was blamed.
#[test]
fn pem_keys_open_in_the_schemes_that_java_reads() {
    let lab = Lab::alone().with_keys();
    let encrypt = |scheme: &str| {
        lab.openssl(&format!(
            "pkcs8 -topk8 {scheme} -provider legacy -provider default -in carol.key -out \
             closed.key -passout pass:b\u{e4}r"
        ));
        let parts = ["closed.key", "carol.pem"].map(|name| std::fs::read(lab.path(name)).unwrap());
        lab.write("closed.pem", parts.concat());
    };
    for scheme in [
        "-v1 PBE-SHA1-3DES",
        "-v1 PBE-MD5-DES",
        "-v1 PBE-SHA1-RC2-40",
        "-v1 PBE-SHA1-RC2-128",
        "-v2 aes-256-cbc",
    ] {
        encrypt(scheme);
        assert_eq!(load(&lab, "closed.pem", "b\u{e4}r"), None, "{scheme}");
        let error = load(&lab, "closed.pem", "wrong").unwrap();
        assert!(
            error.contains("ssl.key.password does not decrypt"),
            "{scheme}: {error}"
        );
    }
    encrypt("-v1 PBE-SHA1-RC4-128");
    assert!(
        load(&lab, "closed.pem", "b\u{e4}r")
            .unwrap()
            .contains("openssl pkcs8")
    );
}

fn set(lab: &Lab, broker: &str, key: &str, value: &str) -> (ErrorCode, String) {
    let config = AlterableConfig {
        name: key.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 4,
            resource_name: broker.into(),
            configs: vec![config],
        }],
        validate_only: false,
    };
    lab.connect_tls(lab.address(1))
        .call(1, &request, |response| {
            let result = &response.responses[0];
            (
                result.error_code,
                result
                    .error_message
                    .as_deref()
                    .unwrap_or_default()
                    .to_owned(),
            )
        })
}

fn shown(lab: &Lab) -> CertificateDer<'static> {
    let mut stream = lab
        .authority()
        .encrypt(TcpStream::connect(lab.address(1)).unwrap(), None);
    stream.conn.complete_io(&mut stream.sock).unwrap();
    stream.conn.peer_certificates().unwrap()[0].clone()
}

/// A3.
#[test]
fn kafka_configs_replaces_a_key_store_that_works_and_no_other() {
    const KEY: &str = "listener.name.ssl.ssl.keystore.location";
    let mut lab = secured("SSL", &["node.id=1", "audit.log={}/audit"]);
    let mut renewed = parameters("node");
    renewed.not_after = rcgen::date_time_ymd(2100, 1, 1);
    let renewed = lab.authority().sign(&renewed);
    let mut nameless = parameters("node");
    nameless.subject_alt_names.clear();
    lab.write("renewed.pem", renewed.pem());
    lab.write("nameless.pem", lab.authority().sign(&nameless).pem());
    lab.write("renamed.pem", Authority::new("other").issue("else").pem());
    let path = |name| lab.path(name).display().to_string();
    for (broker, key, value, said) in [
        ("1", KEY, path("missing.pem"), "No such file"),
        ("1", KEY, path("ca.pem"), "has no private key"),
        ("1", KEY, path("renamed.pem"), "ssl.allow.dn.changes"),
        ("1", KEY, path("nameless.pem"), "ssl.allow.san.changes"),
        ("1", KEY, path(""), "not a regular file"),
        ("1", KEY, "${env:STORE}".to_owned(), "placeholder"),
        (
            "1",
            "listener.name.other.ssl.keystore.location",
            path("renewed.pem"),
            "must name a TLS listener",
        ),
        ("2", KEY, path("renewed.pem"), "Unexpected broker id"),
        ("", KEY, path("renewed.pem"), "single brokers"),
    ] {
        let (code, message) = set(&lab, broker, key, &value);
        assert!(
            code.is_error() && message.contains(said),
            "{code:?}: {message}"
        );
    }
    assert_eq!(
        set(&lab, "1", "listener.name.ssl.ssl.key.password", PASSWORD).0,
        ErrorCode::None
    );
    assert_eq!(set(&lab, "1", KEY, &path("renewed.pem")).0, ErrorCode::None);
    until("the new certificate is shown", || {
        shown(&lab) == *renewed.certificate.der()
    });
    let page = |path| http_get(http_socket(lab.node(1)), path, None).1;
    assert!(
        page("/metrics")
            .contains("ottla_certificate_expiry_timestamp_seconds{listener=\"SSL\"} 4102444800")
    );
    let shown_settings =
        page("/debug/settings.jsonl") + &std::fs::read_to_string(lab.path("audit")).unwrap();
    assert!(shown_settings.contains("renewed.pem") && !shown_settings.contains(PASSWORD));
    lab.stop_and_restart(1);
    assert_eq!(shown(&lab), *renewed.certificate.der());
}
