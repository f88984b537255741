//! People who sign in through an identity provider: the node's calls, and who gets in. The proof
//! `security/company-login` does the same with a browser and a real provider.

use std::fs;
use std::io::{Read as _, Write as _};

use ottla::security::client::Login;
use ottla::security::provider::challenge_of;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::defer_txn_marker::DeferTxnMarkerRequest;
use serde_json::{Value, json};

use super::console::{command, post};
use super::issuers::{ask, bearer, health_of, try_token};
use super::sasl::log_in;
use crate::lab::client::Client;
use crate::lab::http::http_socket;
use crate::lab::issuer::{AUDIENCE, CLIENT, CLIENT_SECRET, Issuer};
use crate::lab::keys::Signer;
use crate::lab::problems::Health as _;
use crate::lab::{IDS, Lab, assert_says, until, until_answer};

/// Nothing listens there.
const CONSOLE: &str = "http://127.0.0.1:1/kafka/";
const VERIFIER: &str = "a-verifier-of-forty-three-characters-or-more";
pub(super) const SECRET: &str = "cluster.secret.file={}/secret.txt";
const REFUSED: Result<(), ErrorCode> = Err(ErrorCode::SaslAuthenticationFailed);

/// Starts the lab's nodes with the provider, and waits until they offer the sign-in.
pub(super) fn with_provider(lab: Lab, provider: &Issuer, console: &str, further: &[&str]) -> Lab {
    let mut lab = lab.with_keys();
    let settings = provider.provider_settings(console);
    let settings: Vec<_> = settings.iter().map(String::as_str).collect();
    super::listen(&mut lab, "SASL_PLAINTEXT", &[&settings, further].concat());
    for id in lab.running() {
        until_answer(|| call(&lab, id, "provider", &json!({})), |it| it.0 == 200);
    }
    lab
}

fn call(lab: &Lab, id: i32, name: &str, body: &Value) -> (u16, Value) {
    post(lab.node(id), name, "Accept: application/json", body)
}

fn begin(lab: &Lab, id: i32, holder: &str) -> String {
    let body = json!({"holder": holder, "challenge": challenge_of(VERIFIER), "state": "s"});
    let (status, answer) = call(lab, id, "begin", &body);
    assert_eq!(status, 200, "{answer}");
    answer["url"].as_str().unwrap().to_owned()
}

fn finish(lab: &Lab, id: i32, code: &str, verifier: &str) -> (u16, Value) {
    let body = json!({"holder": "page", "code": code, "verifier": verifier});
    call(lab, id, "finish", &body)
}

fn sign_in(lab: &Lab, provider: &Issuer, name: &str) -> (u16, Value) {
    let (code, _) = provider.authorize(&begin(lab, 1, "page"), name);
    finish(lab, 1, &code, VERIFIER)
}

fn renew(lab: &Lab, id: i32, grant: &Value) -> (u16, Value) {
    call(lab, id, "renew", &json!({"renewal": grant["renewal"]}))
}

fn token_of(grant: &Value) -> &str {
    grant["token"].as_str().unwrap()
}

/// A3, A4.
#[test]
fn any_node_answers_any_step_and_none_logs_a_secret() {
    let provider = Issuer::start(1);
    let mut lab = with_provider(Lab::three(), &provider, CONSOLE, &[SECRET]);
    assert!(begin(&lab, 1, "command").contains("offline_access"));
    let url = begin(&lab, 1, "page");
    assert!(
        !url.contains("offline") && !url.contains(CLIENT_SECRET),
        "{url}"
    );
    let (code, _) = provider.authorize(&url, "alice");
    let (status, first) = finish(&lab, 2, &code, VERIFIER);
    assert_eq!(
        (status, &first["principal"]),
        (200, &json!("User:alice@corp"))
    );
    lab.stop_and_restart(3);
    let (status, second) = renew(&lab, 3, &first);
    assert_eq!(status, 200, "{second}");
    let token = token_of(&second);
    for id in IDS {
        let (status, user) = post(lab.node(id), "user", &bearer(token), &json!({}));
        assert_eq!((status, &user["principal"]), (200, &first["principal"]));
        let list = command("topic list", &[], &[], "");
        assert_eq!(post(lab.node(id), "run", &bearer(token), &list).0, 200);
        assert_eq!(try_token(&lab, id, token), Ok(()));
    }
    assert_eq!(finish(&lab, 1, &code, VERIFIER).0, 401, "a replayed code");
    assert_eq!(renew(&lab, 1, &first).0, 401, "a replayed renewal");

    lab.write("token", token);
    let http = crate::lab::http::http_address(lab.node(1), "http");
    let line = format!("debug bundle --token-file token --http {http} bundle.tar.gz");
    lab.run(&line, "");
    let unpacked = std::process::Command::new("tar")
        .arg("-xOzf")
        .arg(lab.path("bundle.tar.gz"))
        .output();
    let mut written = String::from_utf8_lossy(&unpacked.unwrap().stdout).into_owned();
    assert!(written.contains("oidc.client.id"));
    written.extend(IDS.iter().flat_map(|id| lab.node(*id).output()));
    let renewal = first["renewal"].as_str().unwrap();
    for secret in [CLIENT_SECRET, &code, VERIFIER, token, renewal, "refresh-"] {
        assert!(!written.contains(secret), "{secret}");
    }
}

#[test]
fn a_code_is_useless_without_its_verifier() {
    let provider = Issuer::start(1);
    let lab = with_provider(Lab::alone(), &provider, CONSOLE, &[]);
    for ignores_verifier in [false, true] {
        provider.state().people.ignores_verifier = ignores_verifier;
        let (code, _) = provider.authorize(&begin(&lab, 1, "page"), "alice");
        let (status, answer) = finish(&lab, 1, &code, &VERIFIER.to_uppercase());
        assert_eq!((status, &answer["token"]), (401, &Value::Null), "{answer}");
    }
    let challenge = challenge_of(VERIFIER);
    for (name, body) in [
        (
            "begin",
            json!({"holder": "page", "challenge": challenge, "state": "s", "redirect_uri": "https://other/"}),
        ),
        (
            "begin",
            json!({"holder": "page", "challenge": challenge, "state": "s&redirect_uri=x"}),
        ),
        (
            "begin",
            json!({"holder": "page", "challenge": challenge, "state": "s", "console": "https://other/"}),
        ),
        (
            "finish",
            json!({"holder": "page", "code": "c", "verifier": VERIFIER, "console": "https://other/"}),
        ),
        (
            "begin",
            json!({"holder": "page", "challenge": "plain", "state": "s"}),
        ),
        (
            "finish",
            json!({"holder": "page", "code": "c", "verifier": "short"}),
        ),
        ("finish", json!([])),
    ] {
        assert_eq!(call(&lab, 1, name, &body).0, 400, "{body}");
    }
    let huge = json!({"renewal": "x".repeat(33 << 10)});
    assert_eq!(call(&lab, 1, "renew", &huge).0, 413);
}

/// A4. The listener's own issuer would accept each of the refused tokens that the provider's key
/// has signed.
#[test]
fn only_the_providers_rules_judge_a_persons_token() {
    let provider = Issuer::start(1);
    let own = provider.settings("");
    let lenient = [
        &*own[0],
        &own[1],
        "sasl.oauthbearer.allow.unverified.audience=true",
    ];
    let lab = with_provider(Lab::alone(), &provider, CONSOLE, &lenient);
    let person = |claims: Value| provider.id_token("alice", 600, &claims);
    let valid = person(Value::Null);
    let (signed, _) = valid.rsplit_once('.').unwrap();
    let other = person(json!({"email": "bob@corp"}));
    let forged = format!("{signed}.{}", other.rsplit_once('.').unwrap().1);
    for (what, token) in [
        ("forged", forged),
        ("expired", provider.id_token("alice", -60, &Value::Null)),
        ("of a guest", person(json!({"groups": ["guests"]}))),
        ("unverified", person(json!({"email_verified": false}))),
        ("named like a user", person(json!({"email": "admin"}))),
        ("of another client", person(json!({"azp": "shop"}))),
        (
            "for others",
            person(json!({"aud": ["one", "other"], "azp": CLIENT})),
        ),
        (
            "named like a person",
            provider.token("oidc:alice", 600, &Value::Null),
        ),
    ] {
        assert_eq!(try_token(&lab, 1, &token), REFUSED, "{what}");
        assert_eq!(ask(&lab, 1, "GET /subjects", &token).0, 401, "{what}");
        let user = post(lab.node(1), "user", &bearer(&token), &json!({}));
        assert_eq!(user.0, 401, "{what}");
    }
    let application = json!({"aud": [AUDIENCE, CLIENT], "azp": "shop"});
    for (token, principal) in [
        (valid, "User:alice@corp"),
        (
            person(json!({"aud": ["project", CLIENT], "azp": CLIENT})),
            "User:alice@corp",
        ),
        (provider.token("shop", 600, &application), "User:shop"),
    ] {
        let (_, user) = post(lab.node(1), "user", &bearer(&token), &json!({}));
        assert_eq!(user["principal"], principal);
    }

    provider.state().people.claims = json!({"groups": []});
    let (status, answer) = sign_in(&lab, &provider, "guest");
    assert_eq!(status, 401);
    assert!(
        answer["error"].as_str().unwrap().contains("oidc.allow"),
        "{answer}"
    );
}

/// A4.
#[test]
fn another_clusters_token_and_renewal_are_refused() {
    let provider = Issuer::start(1);
    let lab = with_provider(Lab::alone(), &provider, CONSOLE, &[]);
    let staging = provider.id_token("alice", 600, &json!({"aud": "staging"}));
    assert_eq!(try_token(&lab, 1, &staging), REFUSED);
    let (_, grant) = sign_in(&lab, &provider, "alice");
    let other = with_provider(Lab::alone(), &provider, CONSOLE, &[]);
    assert_eq!(renew(&other, 1, &grant).0, 401);
    assert_eq!(renew(&lab, 1, &grant).0, 200);
}

/// A4. Every user of that listener counts as a node.
#[test]
fn the_quorums_listener_never_accepts_a_persons_token() {
    let provider = Issuer::start(1);
    let own = provider.settings("");
    let further = [
        SECRET,
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
        "authorizer.class.name=on",
        "super.users=User:alice;User:alice@corp",
        &own[0],
        &own[1],
        "sasl.oauthbearer.allow.unverified.audience=true",
    ];
    let lab = with_provider(Lab::three(), &provider, CONSOLE, &further);
    let at_quorum = |token: &str| {
        let login = Login::Token(token.to_owned().into());
        log_in(&mut Client::connect(lab.quorum[0]), &login).map(drop)
    };
    assert_eq!(
        at_quorum(&provider.token("alice", 600, &Value::Null)),
        Ok(())
    );
    let person = provider.id_token("alice", 600, &Value::Null);
    assert_eq!(at_quorum(&person), REFUSED);
    assert_eq!(try_token(&lab, 1, &person), Ok(()));
}

/// A4. Here every other user counts as a node, and two of the nodes forward the request.
#[test]
fn a_person_cannot_send_the_requests_of_nodes() {
    let provider = Issuer::start(1);
    let mut settings = provider.provider_settings(CONSOLE);
    settings.push("inter.broker.listener.name=PLAINTEXT".to_owned());
    let settings: Vec<_> = settings.iter().map(String::as_str).collect();
    let mut lab = Lab::three().with_keys();
    super::listen(
        &mut lab,
        "SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT",
        &settings,
    );
    let person = Login::Token(provider.id_token("alice", 600, &Value::Null).into());
    for id in lab.running() {
        until_answer(|| call(&lab, id, "provider", &json!({})), |it| it.0 == 200);
        let mut client = lab.connect(id);
        log_in(&mut client, &person).unwrap();
        let error = client.call(0, &DeferTxnMarkerRequest::default(), |it| it.error_code);
        assert_eq!(error, ErrorCode::ClusterAuthorizationFailed, "node {id}");
    }
}

#[test]
fn only_the_providers_word_ends_a_login() {
    let provider = Issuer::start(1);
    let mut lab = with_provider(Lab::alone(), &provider, CONSOLE, &[]);
    let (_, grant) = sign_in(&lab, &provider, "alice");
    until("the keys are saved", || {
        let mut files = fs::read_dir(lab.data(1)).unwrap().flatten();
        files.any(|it| it.file_name().to_string_lossy().starts_with("token-keys-"))
    });
    provider.state().is_away = true;
    assert_eq!(renew(&lab, 1, &grant).0, 503);
    lab.stop_and_restart(1);
    assert_eq!(try_token(&lab, 1, token_of(&grant)), Ok(()));
    assert_eq!(renew(&lab, 1, &grant).0, 503);
    let health = || health_of(&lab);
    let problem = health.until_problem("sign-in-failing", "node:1");
    assert_eq!(problem["severity"], "warning");

    provider.state().is_away = false;
    let (_, grant) = until_answer(|| renew(&lab, 1, &grant), |it| it.0 == 200);
    health.until_cured("sign-in-failing");

    // The provider rotates the refresh token, and the node cannot load the new key in time.
    provider.state().signer = Signer(2);
    provider.state().delay = std::time::Duration::from_secs(2);
    let (status, postponed) = renew(&lab, 1, &grant);
    assert_eq!((status, &postponed["token"]), (503, &Value::Null));
    provider.state().delay = std::time::Duration::ZERO;
    let (status, grant) = renew(&lab, 1, &postponed);
    assert_eq!(status, 200, "{grant}");

    provider.state().people.is_in_maintenance = true;
    assert_eq!(renew(&lab, 1, &grant).0, 503);
    provider.state().people.is_in_maintenance = false;
    // As if this node's clock were ahead.
    provider.state().lifetime = -600;
    let (status, grant) = renew(&lab, 1, &grant);
    assert_eq!(status, 503, "{grant}");
    provider.state().lifetime = 600;

    provider.state().people.claims = json!({"sub": "bob"});
    assert_eq!(renew(&lab, 1, &grant).0, 401);
}

#[test]
fn a_slow_answer_keeps_the_rotated_refresh_token() {
    let provider = Issuer::start(1);
    let lab = with_provider(Lab::alone(), &provider, CONSOLE, &[]);
    let (_, grant) = sign_in(&lab, &provider, "alice");
    provider.state().delay = std::time::Duration::from_millis(5_500);
    assert_eq!(renew(&lab, 1, &grant).0, 200);
}

#[test]
fn health_names_the_failures_of_people_but_not_those_of_strangers() {
    let provider = Issuer::start(1);
    let lab = with_provider(Lab::alone(), &provider, CONSOLE, &[]);
    let health = || health_of(&lab);
    let (_, grant) = sign_in(&lab, &provider, "alice");
    let refusal = json!({"error": "odd", "error_description": "no\nmade-up"});
    provider.state().people.refusal = Some(("made-up", refusal.clone()));
    assert_eq!(finish(&lab, 1, "made-up", VERIFIER).0, 401);
    assert_says(lab.node(1), &[r"odd: no\n*"]);
    provider.state().people.claims = json!({"email_verified": null, "groups": ["strangers"]});
    assert_eq!(sign_in(&lab, &provider, "eve").0, 401);
    provider.state().people.claims = Value::Null;
    assert!(!health().to_string().contains("sign-in-failing"));

    let until_reported = |cause: &str| {
        let message = || health.until_problem("sign-in-failing", "node:1")["message"].to_string();
        until_answer(message, |it| it.contains(cause));
    };
    provider.state().people.refusal = Some(("refresh-", refusal));
    assert_eq!(renew(&lab, 1, &grant).0, 503);
    until_reported("made-up");
    let ending = json!({"error": "interaction_required"});
    provider.state().people.refusal = Some(("refresh-", ending));
    assert_eq!(renew(&lab, 1, &grant).0, 401);
    provider.state().people.refusal = None;

    provider.state().lifetime = -600;
    assert_eq!(sign_in(&lab, &provider, "alice").0, 503);
    until_reported("clock");
    provider.state().lifetime = 600;
    provider.state().people.claims = json!({"email_verified": null});
    assert_eq!(sign_in(&lab, &provider, "alice").0, 401);
    until_reported("oidc.user.claim");
    provider.state().people.claims = Value::Null;
    assert_eq!(sign_in(&lab, &provider, "alice").0, 200);
    health.until_cured("sign-in-failing");
}

#[test]
fn a_token_with_a_thousand_groups_fits_into_a_request() {
    let provider = Issuer::start(1);
    let lab = with_provider(Lab::alone(), &provider, CONSOLE, &[]);
    let mut groups: Vec<_> = (1..1_000).map(|it| format!("{it:036}")).collect();
    groups.push("kafka".to_owned());
    let token = provider.id_token("alice", 600, &json!({ "groups": groups }));
    assert_eq!(
        post(lab.node(1), "user", &bearer(&token), &json!({})).0,
        200
    );
}

#[test]
fn a_call_whose_body_does_not_come_gives_up_its_place() {
    let provider = Issuer::start(1);
    let lab = with_provider(Lab::alone(), &provider, CONSOLE, &[]);
    let mut socket = http_socket(lab.node(1));
    let head = "POST /console/api/renew HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n";
    socket.write_all(head.as_bytes()).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    assert!(answer.contains("did not arrive within 2 s"), "{answer}");
}

#[test]
fn doctor_names_a_mistake_in_the_registration() {
    for (setting, cause) in [
        (
            "oidc.console.url=CONSOLE,http://127.0.0.1:1/other/",
            "register exactly http://127.0.0.1:1/other/",
        ),
        ("http.console=read", "cannot reach the console at CONSOLE"),
        (
            "oidc.client.secret=an-outdated-secret",
            "rejects oidc.client.id or oidc.client.secret",
        ),
        (
            "oidc.issuer=URL/",
            "must be exactly the value of oidc.issuer",
        ),
    ] {
        let provider = Issuer::start(1);
        let setting = setting
            .replace("URL", &provider.url)
            .replace("CONSOLE", CONSOLE);
        let cause = &cause.replace("CONSOLE", CONSOLE);
        let lab = with_provider(Lab::alone(), &provider, CONSOLE, &[&setting]);
        let doctor = || lab.try_run(&format!("doctor {}", super::issuers::ADMIN), "");
        until_answer(|| doctor().stdout(), |said| said.contains(cause));
        until_answer(|| health_of(&lab), |it| it["healthy"] == true);
    }
}
