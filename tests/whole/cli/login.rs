//! TLS and logins of the commands, and what they say when a listener wants something else.

use std::io::Read as _;
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::json;

use super::secured::{ADMIN, secured};
use crate::lab::Lab;
use crate::lab::http::http_address;
use crate::lab::secured::{AUTHORIZER, PASSWORD};

/// A command that lives through restarts of the broker gives up too, long before its timeout.
#[track_caller]
fn assert_refused(lab: &Lab, flags: &str, words: &[&str]) {
    for command in [
        "topic list",
        "consume t -e",
        "consume t -e -g g",
        "produce t",
        "group describe g",
    ] {
        let began = ottla::clock::mono();
        let done = lab.try_with(&format!("{command} --timeout 60s {flags}"), &[], b"a\n");
        done.assert_failed(words);
        assert!(
            ottla::clock::mono().since(began) < Duration::from_secs(30),
            "{command}"
        );
    }
}

#[test]
fn every_kind_of_command_logs_in() {
    let lab = secured(&[]);
    lab.admin("topic create t");
    lab.try_admin("produce t", "a\nb\n").succeeded();
    assert_eq!(lab.admin("consume t --from-beginning -e"), "a\nb\n");
    assert_eq!(lab.admin("consume t --from-beginning -n 2 -g g"), "a\nb\n");
    for line in [
        "group describe g",
        "node log-level",
        "broker describe 1",
        "cluster status",
        "quorum status",
        "reassign status",
        "bench e2e t -n 10",
        "bench consume t",
    ] {
        lab.admin(line);
    }
}

#[test]
fn the_environment_stands_in_for_flags_and_help_does_not_show_it() {
    let lab = secured(&[]);
    let variables = [
        ("OTTLA_TLS_CA", "ca.pem"),
        ("OTTLA_USER", "admin"),
        ("OTTLA_PASSWORD_FILE", "admin.txt"),
        ("OTTLA_MECHANISM", "scram-sha-256"),
    ];
    lab.try_with("user list", &variables, b"").succeeded();
    let help = lab
        .try_with("user list --help", &variables, b"")
        .succeeded();
    assert!(help.contains("OTTLA_PASSWORD_FILE") && !help.contains("admin.txt"));
    let other = lab.try_with("user list --user nobody", &variables, b"");
    other.assert_failed(&["refused the login", "SCRAM-SHA-256"]);
}

#[test]
fn what_is_wrong_or_missing_is_named_with_its_flag() {
    let lab = secured(&[]);
    lab.write("wrong.txt", "hunter2");
    let login = "--user admin --password-file admin.txt";
    assert_refused(&lab, "", &["speaks TLS", "--tls-ca"]);
    assert_refused(&lab, login, &["speaks TLS"]);
    assert_refused(&lab, "--tls-ca other-ca.pem", &["not signed", "--tls-ca"]);
    assert_refused(
        &lab,
        "--tls-ca ca.pem",
        &["asks for a login", "SCRAM-SHA-512", "--user"],
    );
    lab.write(
        "bare.properties",
        "sasl.username=admin\nsasl.password=x\nssl.ca.location=ca.pem\n",
    );
    for flags in [
        "--command-config bare.properties",
        "--command-config bare.properties --tls-ca ca.pem",
    ] {
        lab.try_run(&format!("topic list {flags}"), "")
            .assert_said(1, &["password is not used", "set security.protocol"]);
    }
    assert_refused(&lab, "--tls-ca gone.pem", &["gone.pem"]);
    assert_refused(&lab, "--tls-ca ca.pem --user admin", &["--password-file"]);
    assert_refused(&lab, "--password-file admin.txt", &["--user"]);
    assert_refused(
        &lab,
        &format!("{ADMIN} --mechanism plain"),
        &["does not offer PLAIN", "--mechanism"],
    );
    let wrong = "--tls-ca ca.pem --user admin --password-file wrong.txt";
    assert_refused(&lab, wrong, &["refused the login", "password"]);
    let health = lab.try_run(&format!("cluster health {wrong}"), "");
    assert_eq!(health.code(), 10);
    assert!(health.stdout().contains("refused the login"));
}

/// The only answer was "invalid credentials", and the file looked right in an editor.
#[test]
fn spaces_around_a_password_are_named() {
    let lab = secured(&[]);
    for text in [format!("{PASSWORD}  \r\n"), format!("{PASSWORD}\n# mine\n")] {
        lab.write("spaces.txt", text);
        let line = "topic list --tls-ca ca.pem --user admin --password-file spaces.txt";
        lab.try_run(line, "")
            .assert_failed(&["refused the login", "trailing spaces"]);
    }
    let created = lab.try_admin("user create bob", "open sesame \n");
    assert!(created.stderr().contains("trailing spaces"));
    lab.try_as("bob", "open sesame ", "topic list", "")
        .succeeded();
}

#[test]
fn a_plain_listener_is_told_apart() {
    let mut lab = Lab::alone().with_keys();
    lab.listen("PLAINTEXT", &[]);
    assert_refused(&lab, "--tls-ca ca.pem", &["leave out --tls"]);
    assert_refused(
        &lab,
        "--user admin --password-file admin.txt",
        &["leave out --user"],
    );
}

#[test]
fn a_mechanism_that_is_offered_is_found_but_no_password_is_sent_in_the_clear() {
    let mut lab = secured(&["sasl.enabled.mechanisms=SCRAM-SHA-256"]);
    lab.listen("SASL_SSL", &[AUTHORIZER, "sasl.enabled.mechanisms=PLAIN"]);
    lab.admin("topic list");
    lab.listen(
        "SASL_PLAINTEXT",
        &[AUTHORIZER, "sasl.enabled.mechanisms=PLAIN"],
    );
    let line = "topic list --user admin --password-file admin.txt";
    lab.try_run(line, "")
        .assert_failed(&["PLAIN", "--mechanism"]);
    lab.run(&format!("{line} --mechanism PLAIN"), "");
}

#[test]
fn a_certificate_logs_in() {
    let mut lab = Lab::alone().with_keys();
    lab.listen(
        "SSL",
        &[
            AUTHORIZER,
            "ssl.client.auth=required",
            "super.users=User:CN=carol",
        ],
    );
    let line = "topic create t --tls-ca ca.pem --tls-cert carol.pem";
    lab.try_run(line, "")
        .assert_failed(&["no private key", "--tls-key"]);
    lab.run(&format!("{line} --tls-key carol.key"), "");
    assert_refused(&lab, "--tls-ca ca.pem", &["--tls-cert"]);
    assert_refused(
        &lab,
        "--tls-ca ca.pem --tls-cert stranger.pem",
        &["--tls-cert"],
    );
}

#[test]
fn client_properties_are_read_as_windows_saves_them() {
    let lab = secured(&[]);
    let text = format!(
        "\u{feff}# for the tools\r\nacks=all\r\nsecurity.protocol = sasl_ssl \r\nsasl.mechanism=SCRAM-SHA-256\r\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\r\n  \
         username=\"admin\" \\\r\n  password=\"{PASSWORD}\";\r\n\
         ssl.truststore.type=PEM\r\nssl.truststore.location=ca.pem\r\n"
    );
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1: Vec<u8> = text.chars().filter_map(|c| c.try_into().ok()).collect();
    for bytes in [text.as_bytes(), &utf16, &latin1] {
        lab.write("client.properties", bytes);
        let variables = [("OTTLA_COMMAND_CONFIG", "client.properties")];
        lab.try_with("user list", &variables, b"").succeeded();
    }
    // Flags go before the file, and its password is not tried for another user.
    let with = |flags: &str| {
        lab.try_run(
            &format!("user list --command-config client.properties {flags}"),
            "",
        )
    };
    with("--tls-ca other-ca.pem").assert_failed(&["not signed"]);
    with("--password-file secret.txt").assert_failed(&["refused the login"]);
    with("--user bob").assert_failed(&["bob needs a password"]);
    for (text, word) in [
        ("security.protocol=TLS", "SASL_SSL"),
        ("security.protocol=SASL_SSL", "sasl.jaas.config"),
        (
            "security.protocol=SASL_SSL\nsasl.mechanism=GSSAPI",
            "GSSAPI",
        ),
    ] {
        lab.write("client.properties", text);
        with("").assert_failed(&["client.properties", word]);
    }
}

#[test]
fn the_nodes_secret_replaces_a_lost_password() {
    let lab = secured(&["cluster.secret.file={}/secret.txt"]);
    let line = "user passwd admin --tls-ca ca.pem --secret-file";
    let wrong = lab.try_with(&format!("{line} admin.txt"), &[], b"found");
    wrong.assert_failed(&["refused the login", "--secret-file"]);
    lab.try_with(&format!("{line} secret.txt"), &[], b"found")
        .succeeded();
    lab.try_as("admin", "found", "acl list", "").succeeded();
}

/// Writes `jwks.json`, and `token.txt` for the user `robot`.
fn write_token(lab: &Lab) {
    let random = SystemRandom::new();
    let key = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
    let key = EcdsaKeyPair::from_pkcs8(&ES256, key.as_ref()).unwrap();
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let x = BASE64.encode(x);
    let y = BASE64.encode(y);
    let public = json!({"kty": "EC", "crv": "P-256", "kid": "k", "x": x, "y": y});
    lab.write("jwks.json", json!({"keys": [public]}).to_string());
    let now = jiff::Timestamp::now().as_second();
    let header = json!({"alg": "ES256", "kid": "k"});
    let claims = json!({"sub": "robot", "aud": "a", "iss": "i", "iat": now, "exp": now + 3600});
    let signed = [header, claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".");
    let signature = BASE64.encode(key.sign(&random, signed.as_bytes()).unwrap());
    lab.write("token.txt", format!("{signed}.{signature}\r\n"));
}

/// Runs `debug bundle`; whether the archive has the metrics, and what was said.
#[track_caller]
fn bundle(lab: &Lab, flags: &str) -> (bool, String) {
    let done = lab.try_run(&format!("debug bundle bundle.tar.gz {flags}"), "");
    done.succeeded();
    let packed = std::fs::read(lab.path("bundle.tar.gz")).unwrap();
    std::fs::remove_file(lab.path("bundle.tar.gz")).unwrap();
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(&packed[..])
        .read_to_end(&mut bytes)
        .unwrap();
    let text = String::from_utf8_lossy(&bytes);
    assert!(!text.contains(PASSWORD));
    (text.contains("/metrics.txt"), done.stderr())
}

#[test]
fn a_token_logs_in_also_over_http() {
    let mut lab = Lab::alone().with_keys();
    write_token(&lab);
    lab.listen(
        "SASL_SSL",
        &[
            AUTHORIZER,
            "super.users=User:robot",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url=file:{}/jwks.json",
            "sasl.oauthbearer.expected.audience=a",
            "sasl.oauthbearer.expected.issuer=i",
        ],
    );
    let flags = "--tls-ca ca.pem --token-file token.txt";
    // A flag goes before the environment's other kind of login.
    lab.try_with(
        &format!("topic create t {flags}"),
        &[("OTTLA_USER", "admin")],
        b"",
    )
    .succeeded();
    lab.write("bad.txt", "a.b.c");
    assert_refused(
        &lab,
        "--tls-ca ca.pem --token-file bad.txt",
        &["refused the login", "token"],
    );
    // The HTTP listener is plain, although clients use TLS.
    let flags = format!("{flags} --http {}", http_address(lab.node(1), "http://"));
    assert_eq!(bundle(&lab, &flags), (true, String::new()));
}

#[test]
fn a_bundle_is_fetched_over_https_with_a_password() {
    let lab = secured(&["http.listener=https://127.0.0.1:0"]);
    let http = http_address(lab.node(1), "https://");
    for url in [format!("https://{http}"), http.clone()] {
        assert_eq!(
            bundle(&lab, &format!("{ADMIN} --http {url}")),
            (true, String::new())
        );
    }
    let (has_metrics, said) = bundle(&lab, &format!("--tls-ca ca.pem --http {http}"));
    assert!(!has_metrics && said.contains("--user"), "{said}");
    let with = |flags: &str| lab.try_run(&format!("debug bundle --http {http} {flags}"), "");
    with("").assert_failed(&["https://"]);
    with("--tls-ca other-ca.pem").assert_failed(&["not signed"]);
}

#[test]
fn a_file_of_librdkafka_logs_in_and_the_log_names_a_client_that_fails() {
    let mut lab = Lab::alone().with_keys();
    let users = r#"listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_app="right";"#;
    lab.listen("SASL_PLAINTEXT", &["sasl.enabled.mechanisms=PLAIN", users]);
    for (password, code) in [("right", 0), ("wrong", 1)] {
        let settings = format!(
            "security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\n\
             sasl.username=app\nsasl.password={password}\n"
        );
        lab.write("kcat.conf", settings);
        let done = lab.try_run(
            &format!(
                "topic list --command-config {}",
                lab.path("kcat.conf").display()
            ),
            "",
        );
        assert_eq!(done.code(), code, "{}", done.stderr());
    }
    let mut without_login = lab.connect(1);
    without_login.send_frame(b"\0\x03\0\x01\0\0\0\x01\0\x07billing\0\0\0\0");
    crate::lab::assert_says(lab.node(1), &["authentication failed", "billing"]);
}
