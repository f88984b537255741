//! How a mirror logs in at its source, and where its credentials are stored.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, sync_channel};

use super::secured;
use crate::lab::http::{http_get, http_socket};
use crate::lab::keys::Signer;
use crate::lab::problems::Health as _;
use crate::lab::run::Done;
use crate::lab::{Lab, until_answer};
use crate::mirror::downgrade;

/// A source that knows the users `old` and `new`.
fn with_passwords() -> Lab {
    secured(
        "SASL_PLAINTEXT",
        &[
            "sasl.enabled.mechanisms=PLAIN",
            concat!(
                "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required ",
                r#"user_old="first-secret" user_new="second-secret";"#
            ),
            "super.users=User:old;User:new",
            "connections.max.reauth.ms=1000",
        ],
    )
}

fn plain(user: &str, password: &str) -> String {
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=PlainLoginModule \
         required username=\"{user}\" password=\"{password}\";"
    )
}

/// Creates or alters the mirror `m` with these properties.
fn give(target: &Lab, verb: &str, source: &Lab, properties: &str) -> Done {
    target.write("source.properties", properties);
    let source = source.address(1);
    target.try_run(
        &format!(
            "mirror {verb} m --source {source} --source-config source.properties --sync-interval 1s"
        ),
        "",
    )
}

fn files_with(path: &Path, text: &str) -> Vec<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries
            .flatten()
            .flat_map(|it| files_with(&it.path(), text))
            .collect();
    }
    let found = memchr::memmem::find(&fs::read(path).unwrap_or_default(), text.as_bytes());
    found.map(|_| path.to_owned()).into_iter().collect()
}

#[track_caller]
fn until_gone(lab: &Lab, text: &str) {
    for id in lab.running() {
        until_answer(|| files_with(&lab.data(id), text), Vec::is_empty);
    }
}

/// The password stayed in the quorum's log after a rotation and after the deletion of the mirror.
#[test]
fn a_replaced_password_leaves_nodes_that_run_were_down_or_were_killed() {
    let source = with_passwords();
    let mut target = Lab::start_three();
    give(&target, "create", &source, &plain("old", "first-secret")).succeeded();
    let held = until_answer(
        || files_with(&target.data(3), "first-secret"),
        |it| !it.is_empty(),
    );
    target.stop(3);
    let aside = held[0].with_extension("log.aside");
    fs::copy(&held[0], &aside).unwrap();
    give(&target, "alter", &source, &plain("new", "second-secret")).succeeded();
    until_gone(&target, "first-secret");
    target.spawn(3);
    target.until_ready();
    until_gone(&target, "first-secret");
    assert!(aside.exists());

    target.run("mirror delete m --yes", "");
    for id in target.running() {
        target.kill(id);
    }
    target.start_all();
    until_gone(&target, "second-secret");
}

/// A node whose mirrors may read the file `allowed`, and use `more`.
fn allowing(more: &str) -> Lab {
    Lab::with(&[&format!("mirror.login.allowlist=file:{{}}/allowed,{more}")])
}

fn reference(lab: &Lab, name: &str) -> String {
    format!("${{broker:file:{}}}", lab.path(name).display())
}

#[test]
fn a_password_follows_an_allowed_file_and_is_never_stored() {
    let source = with_passwords();
    let target = allowing("env:UNSET");
    let create = |password: &str| give(&target, "create", &source, &plain("old", password));
    let allowed = reference(&target, "allowed");
    target.write("allowed", "first-secret\n");
    target.write("other", "first-secret\n");
    create(&reference(&target, "other")).assert_failed(&["mirror.login.allowlist"]);
    create("${broker:env:UNSET}").assert_failed(&["no variable UNSET"]);
    create(&format!("a{allowed}")).assert_failed(&["whole value"]);
    assert!(downgrade(&target));
    create(&allowed).assert_failed(&["feature level 16"]);
    target.run("cluster upgrade", "");
    create(&allowed).succeeded();
    assert!(!downgrade(&target));

    target.write("allowed", "wrong-secret");
    target.until_problem("mirror-sync-failed", "mirror:m");
    for page in ["/debug/mirrors.jsonl", "/debug/node.log"] {
        let (_, text) = http_get(http_socket(target.node(1)), page, None);
        assert!(
            text.contains("login") && !text.contains("wrong-secret"),
            "{text}"
        );
    }
    target.write("allowed", "first-secret");
    target.until_cured("mirror-sync-failed");
    assert!(files_with(&target.data(1), "first-secret").is_empty());
}

#[test]
fn a_reference_replaces_a_stored_key() {
    let source = secured(
        "SSL",
        &["ssl.client.auth=required", "super.users=User:CN=carol"],
    );
    let target = allowing("env:UNSET");
    let key = fs::read_to_string(source.path("carol.key")).unwrap();
    target.write("allowed", &key);
    let dir = source.path("").display().to_string();
    let common = format!(
        "security.protocol=SSL\nssl.truststore.location={dir}ca.pem\nssl.keystore.location={dir}carol.pem"
    );
    let stored = format!("{common}\nssl.key.location={dir}carol.key");
    give(&target, "create", &source, &stored).succeeded();
    let part = key.lines().nth(2).unwrap();
    assert!(!files_with(&target.data(1), part).is_empty());
    let referred = format!(
        "{common}\nssl.keystore.key={}",
        reference(&target, "allowed")
    );
    give(&target, "alter", &source, &referred).succeeded();
    until_gone(&target, part);
}

/// Serves short-lived tokens to `id:right` at `/token`, and redirects everything else there.
/// Returns its URL and the forms that it got.
fn token_endpoint() -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, forms) = sync_channel(100);
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let mut reader = BufReader::new(&socket);
            let mut form = String::new();
            let lines = reader.by_ref().lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|it| !it.is_empty()).collect();
            let Some(length) = head
                .iter()
                .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok())
            else {
                continue;
            };
            let _ = reader.take(length).read_to_string(&mut form);
            let (status, body) = if !head[0].starts_with("POST /token ") {
                ("307 Moved\r\nlocation: /token", String::new())
            } else if head.iter().any(|it| it.ends_with("Basic aWQ6cmlnaHQ=")) {
                let _ = sender.try_send(form);
                let token = Signer(1).token("ottla", 3);
                (
                    "200 OK",
                    format!(r#"{{"access_token":"{token}","expires_in":2}}"#),
                )
            } else {
                ("401 No", r#"{"error":"invalid_client"}"#.to_owned())
            };
            let _ = write!(socket, "HTTP/1.0 {status}\r\n\r\n{body}");
        }
    });
    (url, forms)
}

#[test]
fn tokens_come_from_allowed_places_and_are_renewed() {
    let mut source = Lab::alone().with_keys();
    source.write("jwks", Signer(1).key_set());
    source.write("token", Signer(1).token("ottla", 600));
    super::listen(
        &mut source,
        "SASL_PLAINTEXT",
        &[
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.expected.audience=ottla",
            "sasl.oauthbearer.expected.issuer=tests",
            "sasl.oauthbearer.jwks.endpoint.url=file://{}/jwks",
            "connections.max.reauth.ms=60000",
            "super.users=User:alice",
        ],
    );
    source.run("topic create t -p 1 --token-file token", "");
    let (url, forms) = token_endpoint();
    let target = allowing(&format!("{url}/token,{url}/moved"));
    let secret = reference(&target, "allowed");
    let with = |verb, url: String| {
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT
            sasl.mechanism=OAUTHBEARER
            sasl.oauthbearer.token.endpoint.url={url}
            sasl.oauthbearer.client.credentials.client.secret={secret}
            sasl.jaas.config=OAuthBearerLoginModule required clientId=id scope=\"a b\" extension_pool=p;"
        );
        give(&target, verb, &source, &properties)
    };
    target.write("allowed", "wrong");
    with("create", format!("{url}/token")).assert_failed(&["invalid_client"]);
    target.write("allowed", "right");
    with("create", format!("{url}/moved")).assert_failed(&["307"]);
    for other in [
        format!("{url}/other"),
        format!("file://{}", source.path("token").display()),
    ] {
        with("create", other).assert_failed(&["mirror.login.allowlist"]);
    }
    with("create", format!("{url}/token")).succeeded();
    target.run("mirror status m --wait", "");
    assert_eq!(
        forms.try_iter().last().unwrap(),
        "grant_type=client_credentials&scope=a+b"
    );
    for _ in 0..2 {
        until_answer(|| forms.try_recv().ok(), Option::is_some);
    }
    source.run("produce t --token-file token", "late\n");
    assert_eq!(target.run("consume t --from-beginning -n 1", ""), "late\n");

    target.write("allowed", Signer(1).token("ottla", 600));
    with(
        "alter",
        format!("file://{}", target.path("allowed").display()),
    )
    .succeeded();
}
