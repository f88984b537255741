//! Proxies, authorities and credentials from the environment.

use std::sync::Arc;

use rcgen::{BasicConstraints, IsCa};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;

use super::bucket::{Bucket, GOOGLE_KEY, SECRET, refusal};
use crate::lab::keys::parameters;
use crate::lab::run::{Done, command, finish};
use crate::lab::{Lab, assert_says, free_address};

/// What the command says once it has listed an empty bucket.
const REACHED: [&str; 1] = ["holds no backup"];

/// Lists the backups with these variables, and with keys for S3 and Azure in the environment.
fn list(scheme: &str, endpoint: &str, variables: &[(&str, &str)]) -> Done {
    let mut command = command(&[
        "cluster",
        "restore",
        "--list",
        "--from",
        &format!("{scheme}://b/p"),
    ]);
    command.env_clear().envs([
        ("OTTLA_REMOTE_STORAGE_ENDPOINT", endpoint),
        ("AWS_ACCESS_KEY_ID", "me"),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AZURE_STORAGE_ACCOUNT_KEY", SECRET),
    ]);
    finish(
        command.envs(variables.iter().copied()).spawn().unwrap(),
        b"",
    )
}

/// This checks A3. A parser quoted the whole key of a service account.
#[test]
fn a3_no_error_shows_a_secret() {
    const PRIVATE: &str = "VeryPrivateIndeed";
    let bucket =
        Bucket::with(|_| Some(refusal("403 Forbidden", "Denied", &format!("{PRIVATE}%2B"))));
    let endpoint = format!("http://{}", bucket.address);
    let lab = Lab::alone();
    let quoted = format!(r#""{{\"private_key\":\"{PRIVATE}\"}}""#);
    lab.write("key.json", &quoted);
    for (scheme, name, value) in [
        ("gs", "OTTLA_REMOTE_STORAGE_SECRET_KEY", &*quoted),
        ("gs", "GOOGLE_SERVICE_ACCOUNT", &quoted),
        (
            "gs",
            "GOOGLE_SERVICE_ACCOUNT",
            lab.path("key.json").to_str().unwrap(),
        ),
        ("az", "AZURE_STORAGE_ACCOUNT_NAME", &format!("{PRIVATE}==")),
        ("s3", "AWS_SESSION_TOKEN", &format!("{PRIVATE}+")),
        (
            "s3",
            "HTTP_PROXY",
            &format!("http://me:{PRIVATE}@{}", bucket.address),
        ),
    ] {
        let said = list(scheme, &endpoint, &[(name, value)]).stderr();
        assert!(said.contains("cannot") && !said.contains(PRIVATE), "{said}");
    }
}

#[test]
fn a_proxy_is_used_unless_the_host_is_excluded() {
    let bucket = Bucket::with(|_| None);
    let [open, closed] = [bucket.address, free_address()].map(|it| format!("http://{it}"));
    for name in ["http_proxy", "ALL_PROXY", "AWS_PROXY_URL"] {
        list("s3", &closed, &[(name, &open)]).assert_failed(&REACHED);
        list("s3", &open, &[(name, &closed), ("NO_PROXY", "127.0.0.1")]).assert_failed(&REACHED);
    }
    list(
        "gs",
        &closed,
        &[
            ("GOOGLE_PROXY_URL", &open),
            ("OTTLA_REMOTE_STORAGE_SECRET_KEY", GOOGLE_KEY),
        ],
    )
    .assert_failed(&REACHED);
    list("s3", &open, &[("HTTP_PROXY", &closed)]).assert_failed(&["NO_PROXY"]);
    // A host that hands out credentials is never reached through the proxy.
    list(
        "s3",
        &open,
        &[("HTTP_PROXY", &closed), ("IDENTITY_ENDPOINT", &open)],
    )
    .assert_failed(&REACHED);

    let variables = [
        ("AWS_PROXY_URL", &*open),
        ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"),
        ("AWS_USER_AGENT", "ours"),
    ];
    list("s3", &closed.replace("127.0.0.1", "localhost"), &variables).assert_failed(&REACHED);
    assert!(bucket.has_seen("GET http://b.localhost:") && bucket.has_seen("user-agent: ours"));
}

#[test]
fn a_private_authority_and_a_legacy_certificate_can_be_trusted() {
    let lab = Lab::alone().with_keys();
    let mut legacy = parameters("store");
    legacy.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let identity = lab.authority().sign(&legacy);
    let key = PrivateKeyDer::from_pem_slice(identity.pem().as_bytes()).unwrap();
    let tls = ServerConfig::builder_with_provider(ottla::security::trust::provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![identity.certificate.der().clone()], key);
    let bucket = Bucket::start(Box::new(|_| None), Some(Arc::new(tls.unwrap())));
    for name in ["SSL_CERT_FILE", "AWS_CA_BUNDLE"] {
        for (file, words) in [("ca.pem", REACHED), ("misspelled.pem", ["misspelled.pem"])] {
            let path = lab.path(file);
            let variables = [
                (name, path.to_str().unwrap()),
                ("OTTLA_SSL_ALLOW_LEGACY_CERTIFICATES", "true"),
            ];
            list("s3", &format!("https://{}", bucket.address), &variables).assert_failed(&words);
        }
    }
}

#[test]
fn azure_takes_a_connection_string_and_prefers_the_configured_key_to_a_token() {
    let bucket = Bucket::with(|_| Some(refusal("403 Forbidden", "Denied", "")));
    let variables = [
        (
            "AZURE_STORAGE_CONNECTION_STRING",
            "DefaultEndpointsProtocol=http;AccountName=ours",
        ),
        ("AZURE_STORAGE_TOKEN", "stale"),
        ("OTTLA_REMOTE_STORAGE_SECRET_KEY", SECRET),
    ];
    list("az", &format!("http://{}", bucket.address), &variables).assert_failed(&["Denied"]);
    assert!(bucket.has_seen("SharedKey ours:"));
}

#[test]
fn the_source_of_a_restore_has_its_own_endpoint_and_keys() {
    let bucket = Bucket::with(|_| None);
    let [open, closed] = [bucket.address, free_address()].map(|it| format!("http://{it}"));
    let variables = [
        ("OTTLA_RESTORE_SOURCE_ENDPOINT", &*open),
        ("OTTLA_RESTORE_SOURCE_ACCESS_KEY", "reader"),
        ("OTTLA_RESTORE_SOURCE_SECRET_KEY", "other"),
        ("OTTLA_REMOTE_STORAGE_REGION", "shared"),
    ];
    list("s3", &closed, &variables).assert_failed(&REACHED);
    assert!(bucket.has_seen("Credential=reader/") && bucket.has_seen("/shared/s3/"));
}

#[test]
fn a_node_warns_of_a_versioned_bucket() {
    let lab = Lab::with(&[
        "remote.storage.url=s3://b/p",
        &format!(
            "remote.storage.endpoint=http://{}",
            Bucket::with(|_| None).address
        ),
        "remote.storage.access.key=me",
        &format!("remote.storage.secret.key={SECRET}"),
    ]);
    assert_says(lab.node(1), &["WARN", "versioned", "lifecycle rule"]);
}
