//! One file builds the HTTP clients, so that every outgoing request has a `User-Agent` and ottla's
//! rules for TLS and proxies.

use super::{assert_none, is_test_file, sources, unwrapped};

const OWNER: &str = "src/security/http.rs";

/// The ways to get a client from the libraries. They count only in files that name such a library,
/// because Kafka's client has the same name.
const WORDS: &[&str] = &[
    "Client::builder",
    "Client::new",
    "Client::default",
    "ClientBuilder::new",
    "ClientBuilder::default",
    "reqwest::get",
    "ReqwestConnector",
    "hyper::client",
    "hyper_util::client",
];

fn builds_a_client(text: &str) -> bool {
    // The `HttpClient` of `object_store` only wraps a client.
    let code = unwrapped(text).replace("HttpClient::new", "");
    let names_a_library = ["reqwest", "Reqwest", "hyper::client", "hyper_util::client"]
        .iter()
        .any(|name| code.contains(name));
    names_a_library && WORDS.iter().any(|word| code.contains(word))
}

#[test]
fn only_one_file_builds_http_clients() {
    let mut all = sources(&["src"]);
    assert!(builds_a_client(&all.remove(OWNER).unwrap()));
    all.retain(|path, text| !is_test_file(path) && builds_a_client(text));
    let found: Vec<_> = all.into_keys().collect();
    assert_none(&format!("get the client from {OWNER} instead"), &found);
}
