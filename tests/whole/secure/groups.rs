//! ACLs for the groups in a token. The proof `security/authorization-matches-kafka` asks every API
//! in this way.

use std::fs;

use ottla::security::client::Login;
use ottla::wire::api::ApiKey;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::header::decode_response_header;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ottla::wire::messages::sasl_authenticate::SaslAuthenticateRequest;
use ottla::wire::messages::sasl_handshake::SaslHandshakeRequest;
use ottla::wire::reader::Reader;
use serde_json::{Value, json};

use super::console::{command, post};
use super::issuers::{ADMIN, ask, bearer, send, try_token};
use super::provider::{SECRET, with_provider};
use super::sasl::log_in;
use crate::lab::client::Client;
use crate::lab::issuer::{AUDIENCE, Issuer};
use crate::lab::problems::Health as _;
use crate::lab::records::{
    PRODUCE_VERSION, batch, create_topic, partition_counts, produce, produce_request,
};
use crate::lab::run::Done;
use crate::lab::secured::{AUTHORIZER, PASSWORD};
use crate::lab::{IDS, Lab, assert_says, until, until_answer};

const TURN_ON: &str = "broker config set acl.groups.claim=groups";
const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

fn cluster(lab: Lab, provider: &Issuer, further: &[&str]) -> Lab {
    let settings = [&[AUTHORIZER, "audit.log={}/audit"], further].concat();
    let lab = with_provider(lab, provider, "https://console.example/", &settings);
    admin(&lab, "cluster health --wait");
    lab
}

fn try_admin(lab: &Lab, line: &str) -> Done {
    lab.try_run(&format!("{line} {ADMIN}"), "")
}

/// Returns the command's warnings.
#[track_caller]
fn admin(lab: &Lab, line: &str) -> String {
    let done = try_admin(lab, line);
    done.succeeded();
    done.stderr()
}

/// A token of alice with 200 groups, of which these are some.
fn member(provider: &Issuer, groups: &[&str]) -> String {
    let mut all: Vec<_> = (groups.len()..199).map(|it| format!("{it:036}")).collect();
    all.extend(groups.iter().chain(&["kafka"]).map(|it| (*it).to_owned()));
    provider.id_token("alice", 600, &json!({ "groups": all }))
}

fn connect(lab: &Lab, id: i32, token: &str) -> Client {
    let mut client = lab.connect(id);
    log_in(&mut client, &Login::Token(token.to_owned().into())).unwrap();
    client
}

fn write(client: &mut Client, topic: &str) -> ErrorCode {
    produce(client, topic, 1, &batch(&["x"])).0
}

fn acls(lab: &Lab) -> String {
    try_admin(lab, "acl list").succeeded()
}

/// A5. At least two of the nodes forward each request, and the same name has other groups in turn.
#[test]
fn every_way_in_judges_by_the_groups_on_every_node() {
    let provider = Issuer::start(1);
    let lab = cluster(Lab::three(), &provider, &[SECRET]);
    admin(&lab, TURN_ON);
    admin(&lab, "topic create shop-orders -p 1");
    admin(
        &lab,
        "acl add --allow Group:shop --operation all --topic shop- --prefixed",
    );
    admin(
        &lab,
        "acl add --allow Group:shop --operation describe --cluster",
    );
    admin(
        &lab,
        "acl add --deny Group:temps --operation all --topic * --cluster",
    );
    let allowed = member(&provider, &["shop"]);
    let schema = json!({"schema": "\"string\""});
    let register = "POST /subjects/shop-orders-value/versions";
    for id in IDS {
        until("the node has all ACLs", || {
            ask(
                &lab,
                id,
                "GET /metrics",
                &member(&provider, &["shop", "temps"]),
            )
            .0 == 403
                && ask(&lab, id, "GET /metrics", &allowed).0 == 200
        });
    }
    for id in IDS {
        for (groups, is_allowed) in [
            (&["shop"][..], true),
            (&[], false),
            (&["shop", "temps"], false),
        ] {
            let token = member(&provider, groups);
            let status = if is_allowed { 200 } else { 403 };
            let what = format!("node {id}, {groups:?}");
            assert_eq!(
                send(&lab, id, register, &token, "application/json", &schema).0,
                status,
                "{what}"
            );
            let subjects = ask(&lab, id, "GET /subjects", &token).1;
            assert_eq!(subjects.contains("shop-orders"), is_allowed, "{what}");
            assert_eq!(
                ask(&lab, id, "POST /topics/shop-orders", &token).0,
                status,
                "{what}"
            );

            let mut client = connect(&lab, id, &token);
            let created = create_topic(&mut client, &format!("shop-{id}-{}", groups.len()));
            assert_eq!(
                created,
                if is_allowed { ErrorCode::None } else { DENIED },
                "{what}"
            );
            assert_eq!(
                partition_counts(&mut client).contains_key("shop-orders"),
                is_allowed,
                "{what}"
            );

            let find = command("find", &["shop-orders"], &[], "");
            let (_, found) = post(lab.node(id), "run", &bearer(&token), &find);
            assert_eq!(
                found["report"]["records"][0]["value"] == "{}",
                is_allowed,
                "{what}: {found}"
            );
            let (_, user) = post(lab.node(id), "user", &bearer(&token), &json!({}));
            assert_eq!(user["groups"].as_array().unwrap().len(), 200);
            assert_eq!(user["sees_cluster"], is_allowed, "{what}");
        }
    }
    assert_says(lab.node(1), &["denied: ", "\"temps\""]);
    let audit = fs::read_to_string(lab.path("audit")).unwrap();
    for target in ["Topic:shop-1-1", "shop-orders-value"] {
        let line = audit.lines().find(|it| it.contains(target)).unwrap();
        let line: Value = serde_json::from_str(line).unwrap();
        assert_eq!(line["groups"].as_array().unwrap().len(), 200);
    }
}

/// The schemas that a request had fetched were remembered under the user's name.
#[test]
fn a_remembered_schema_is_not_used_with_other_groups() {
    let provider = Issuer::start(1);
    let lab = cluster(Lab::alone(), &provider, &[]);
    admin(&lab, TURN_ON);
    admin(&lab, "topic create t");
    admin(
        &lab,
        "acl add --allow Group:kafka --operation all --topic t",
    );
    admin(
        &lab,
        "acl add --deny Group:temps --operation all --subject t-value",
    );
    let body = json!({"value_schema": "\"string\"", "records": [{"value": "x"}]});
    let kind = "application/vnd.kafka.avro.v2+json";
    for (groups, status) in [(&[][..], 200), (&["temps"], 403)] {
        let answer = send(
            &lab,
            1,
            "POST /topics/t",
            &member(&provider, groups),
            kind,
            &body,
        );
        assert_eq!(answer.0, status, "{}", answer.1);
    }
}

/// A5.
#[test]
fn a_membership_ends_at_the_next_reauthentication_even_for_a_waiting_fetch() {
    const VERSION: i16 = 12;
    let provider = Issuer::start(1);
    let lab = cluster(Lab::alone(), &provider, &[]);
    admin(&lab, TURN_ON);
    admin(&lab, "topic create t -p 1");
    admin(
        &lab,
        "acl add --allow Group:shop --operation read,write --topic t",
    );
    let mut writer = connect(&lab, 1, &member(&provider, &["shop"]));
    let mut leaver = connect(&lab, 1, &member(&provider, &["shop"]));
    assert_eq!(write(&mut leaver, "t"), ErrorCode::None);
    let partition = FetchPartition {
        fetch_offset: 1,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let fetch = FetchRequest {
        max_wait_ms: 60_000,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: "t".into(),
            partitions: vec![partition],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    leaver.send_request(VERSION, &fetch);
    let login = Login::Token(member(&provider, &[]).into());
    leaver.send_request(
        1,
        &SaslHandshakeRequest {
            mechanism: "OAUTHBEARER".into(),
        },
    );
    leaver.send_request(
        2,
        &SaslAuthenticateRequest {
            auth_bytes: login.begin().0.into(),
        },
    );
    leaver.send_request(PRODUCE_VERSION, &produce_request("t", 1, &batch(&["late"])));
    assert_says(lab.node(1), &["denied: no ACL allows it", "Write"]);

    assert_eq!(write(&mut writer, "t"), ErrorCode::None);
    let frame = leaver.receive().unwrap();
    let mut reader = Reader::new(&frame);
    decode_response_header(&mut reader, ApiKey::Fetch, VERSION).unwrap();
    let fetched = FetchResponse::decode(&mut reader, VERSION).unwrap();
    assert_eq!(fetched.responses[0].partitions[0].error_code, DENIED);
}

/// A5. A Deny for a group was accepted in silence, and `acl check` confirmed it.
#[test]
fn groups_count_only_while_the_settings_name_their_claim_and_issuer() {
    let provider = Issuer::start(1);
    let own = provider.settings("");
    let lab = cluster(Lab::alone(), &provider, &[&own[0], &own[1], &own[2]]);
    admin(&lab, "topic create t -p 1");
    admin(&lab, "acl add --allow * --operation write --topic t");
    let said = admin(&lab, "acl add --deny group:temps --operation all --topic t");
    assert!(
        said.contains("Group:temps matches nobody while groups are off"),
        "{said}"
    );
    let check = "acl check alice@corp write topic:t --member-of temps";
    for line in [check, "acl check Group:temps write topic:t"] {
        assert!(admin(&lab, line).contains("matches nobody"));
    }
    lab.write(
        "a.toml",
        "[[acl]]\ndeny = \"Group:temps\"\noperations = \"all\"\ntopic = \"t\"\n",
    );
    let diff = try_admin(&lab, "apply a.toml");
    assert!(
        (diff.stdout() + &diff.stderr()).contains("matches nobody"),
        "{}",
        diff.stderr()
    );

    let application = provider.token("shop", 600, &json!({"groups": "temps"}));
    let mut clients = [member(&provider, &["temps"]), application].map(|it| connect(&lab, 1, &it));
    let mut denied = || clients.each_mut().map(|it| write(it, "t") == DENIED);
    assert_eq!(denied(), [false, false]);
    let overfull = json!({"_claim_names": {"groups": "source"}});
    let overfull = provider.token("shop", 600, &overfull);

    assert!(admin(&lab, TURN_ON).contains("Deny Group:temps"));
    assert_eq!(denied(), [true, false]);
    assert_eq!(try_admin(&lab, check).code(), 1);
    assert_eq!(
        admin(
            &lab,
            "acl add --deny Group:guests --operation all --topic t"
        ),
        "warning: this ends the access of Group:guests: Write on Topic:t\n"
    );
    assert_eq!(try_token(&lab, 1, &overfull), Ok(()));

    admin(
        &lab,
        &format!("broker config set acl.groups.issuers={}", provider.url),
    );
    assert_eq!(denied(), [true, true]);
    assert_eq!(
        try_token(&lab, 1, &overfull),
        Err(ErrorCode::SaslAuthenticationFailed)
    );
    try_admin(&lab, &format!("{TURN_ON} --id 1")).assert_failed(&["acl.groups.claim"]);
    let downgrade = "cluster downgrade --to 27 --unsafe --yes";
    try_admin(&lab, downgrade).assert_failed(&["acl.groups.claim"]);

    admin(
        &lab,
        "broker config unset acl.groups.claim acl.groups.issuers",
    );
    assert_eq!(denied(), [false, false]);
    admin(&lab, downgrade);
    try_admin(&lab, TURN_ON).assert_failed(&["level 28"]);
    let (status, _) = post(lab.node(1), "provider", "Accept: */*", &json!({}));
    assert_eq!(status, 404);
}

/// A5.
#[test]
fn a_token_whose_groups_count_needs_a_listener_that_checks_its_issuer() {
    let provider = Issuer::start(1);
    let keys = format!("sasl.oauthbearer.jwks.endpoint.url={}/keys", provider.url);
    let audience = format!("sasl.oauthbearer.expected.audience={AUDIENCE}");
    let further = [
        &keys,
        &audience,
        "sasl.oauthbearer.allow.unverified.issuer=true",
    ];
    let lab = cluster(Lab::alone(), &provider, &further);
    let application = provider.token("shop", 600, &json!({"groups": "temps"}));
    admin(&lab, TURN_ON);
    assert_eq!(try_token(&lab, 1, &application), Ok(()));
    admin(
        &lab,
        &format!("broker config set acl.groups.issuers={}", provider.url),
    );
    assert_eq!(
        try_token(&lab, 1, &application),
        Err(ErrorCode::SaslAuthenticationFailed)
    );
}

#[test]
fn apply_keeps_the_access_that_its_user_has_through_a_group() {
    let provider = Issuer::start(1);
    let lab = cluster(Lab::alone(), &provider, &[]);
    admin(&lab, TURN_ON);
    admin(
        &lab,
        "acl add --allow Group:admins --operation all --cluster",
    );
    lab.write("token", member(&provider, &["admins"]));
    for file in [
        "[[acl]]\ndeny = \"Group:kafka\"\noperations = \"alter\"\ncluster = true\n",
        "[settings]\n\"acl.groups.claim\" = \"roles\"\n",
    ] {
        lab.write("a.toml", file);
        let own = lab.try_run("apply a.toml --allow remove-deny --token-file token", "");
        let said = own.stderr();
        assert!(
            own.code() == 1 && said.contains("your own access"),
            "{said}"
        );
    }
    let unconfirmed = try_admin(&lab, "apply a.toml");
    let said = unconfirmed.stderr();
    assert!(
        unconfirmed.code() == 1 && said.contains("remove-deny"),
        "{said}"
    );
}

/// X5.
#[test]
fn a_standby_copies_the_settings_and_a_mirror_withholds_without_them() {
    let provider = Issuer::start(1);
    let [source, standby, mirror] =
        [(); 3].map(|()| cluster(Lab::alone(), &provider, &["offsets.topic.num.partitions=1"]));
    admin(&source, TURN_ON);
    admin(&source, "topic create pay -p 1");
    admin(
        &source,
        "acl add --allow alice@corp --operation read --topic pay",
    );
    admin(
        &source,
        "acl add --deny Group:temps --operation read --topic pay",
    );
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.username=admin\nsasl.password={PASSWORD}\n"
    );
    let create = format!(
        "mirror create m --source {} --source-config login --sync-interval 1s",
        source.address(1)
    );
    mirror.write("login", &login);
    admin(&mirror, &create);
    until("the Deny is copied", || acls(&mirror).contains("temps"));
    assert!(!acls(&mirror).contains("alice@corp"));
    until_answer(
        || try_admin(&mirror, "mirror status m").stdout(),
        |said| said.contains("acl.groups.claim"),
    );
    admin(&mirror, TURN_ON);
    until("the Allow is copied", || {
        acls(&mirror).contains("alice@corp")
    });

    standby.write("login", &login);
    admin(&standby, "cluster downgrade --to 27 --yes");
    let create = format!("{create} --standby --yes");
    try_admin(&standby, &create).assert_failed(&["level 28", "groups"]);
    admin(&standby, "cluster upgrade");
    admin(&standby, &create);
    let check = "acl check alice@corp read topic:pay --member-of temps";
    until_answer(
        || try_admin(&standby, check).stdout(),
        |said| said.contains("Deny Group:temps"),
    );
    admin(&source, "broker config unset acl.groups.claim");
    until("groups are off", || try_admin(&standby, check).code() == 0);
}

/// A5. At least two of the nodes forward the request to create a topic.
#[test]
fn a_token_that_does_not_list_its_groups_gets_every_deny_and_no_allow() {
    let provider = Issuer::start(1);
    let lab = cluster(Lab::three(), &provider, &[SECRET, "oidc.allow=*"]);
    admin(&lab, TURN_ON);
    admin(
        &lab,
        "acl add --allow * --operation create --topic open. --prefixed",
    );
    admin(
        &lab,
        "acl add --deny Group:temps --operation create --topic open.not --prefixed",
    );
    admin(
        &lab,
        "acl add --allow Group:kafka --operation create --topic members. --prefixed",
    );
    let check = |groups: Value, round: &str| {
        let token = provider.id_token("alice", 600, &json!({ "groups": groups }));
        for id in IDS {
            let mut client = connect(&lab, id, &token);
            let mut create = |name: &str| create_topic(&mut client, &format!("{name}.{round}{id}"));
            assert_eq!(create("open"), ErrorCode::None, "{round}");
            assert_eq!(
                [create("open.not"), create("members")],
                [DENIED; 2],
                "{round}"
            );
        }
        lab.write("token", token);
    };
    let health = || super::issuers::health_of(&lab);
    let message = || health.until_problem("groups-unknown", "node:").to_string();
    check(json!("kafka, temps"), "joined");
    assert!(!health().to_string().contains("groups-unknown"));

    check(Value::Null, "missing");
    assert!(message().contains("lacks the claim"));
    lab.try_run("acl list --token-file token", "")
        .assert_failed(&["acl.groups.claim"]);
    assert_says(lab.node(1), &["denied: ", "every Deny for a group applies"]);

    admin(&lab, "broker config set acl.groups.issuers=https://pods");
    for id in IDS {
        let user = || {
            post(
                lab.node(id),
                "user",
                &bearer(&member(&provider, &[])),
                &json!({}),
            )
            .1
        };
        until_answer(user, |it| it["groups_unknown"].is_string());
    }
    check(json!(["kafka"]), "omitted");
    until_answer(message, |it| it.contains("acl.groups.issuers lacks"));
    admin(&lab, "broker config unset acl.groups.issuers");
    health.until_cured("groups-unknown");
}

/// A5, X5.
#[test]
fn a_deny_for_subgroups_holds_wherever_it_is_copied() {
    let provider = Issuer::start(1);
    let [source, standby, mirror] =
        [(); 3].map(|()| cluster(Lab::alone(), &provider, &["offsets.topic.num.partitions=1"]));
    let downgrade = "cluster downgrade --to 28 --yes";
    for lab in [&source, &standby, &mirror] {
        admin(lab, downgrade);
        admin(lab, TURN_ON);
    }
    admin(&source, "topic create pay -p 1");
    admin(
        &source,
        "acl add --allow alice@corp --operation read --operation write --topic pay",
    );
    let deny = "--operation read --operation write --topic pay";
    assert!(
        admin(&source, &format!("acl add --deny Group:/temps {deny}"))
            .contains("also deny Group:/temps/*")
    );
    assert!(
        admin(&source, &format!("acl add --deny Group:/temps/* {deny}"))
            .contains("cluster upgrade")
    );
    let mut client = connect(&source, 1, &member(&provider, &["/temps/firm/a"]));
    assert_eq!(write(&mut client, "pay"), ErrorCode::None);
    assert!(admin(&source, "cluster upgrade").contains("Deny Group:/temps/*"));
    assert_eq!(write(&mut client, "pay"), DENIED);
    let check = "acl check alice@corp read topic:pay --member-of /temps/firm";
    assert_eq!(try_admin(&source, check).code(), 1);
    try_admin(&source, &format!("{downgrade} --unsafe")).assert_failed(&["Deny for subgroups"]);

    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.username=admin\nsasl.password={PASSWORD}\n"
    );
    let create = format!(
        "mirror create m --source {} --source-config login --sync-interval 1s",
        source.address(1)
    );
    mirror.write("login", &login);
    admin(&mirror, &create);
    until("the Deny is copied", || acls(&mirror).contains("/temps/*"));
    assert!(!acls(&mirror).contains("alice@corp"));
    admin(&mirror, "cluster upgrade");
    until("the Allow is copied", || {
        acls(&mirror).contains("alice@corp")
    });

    standby.write("login", &login);
    try_admin(&standby, &format!("{create} --standby --yes"))
        .assert_failed(&["level 29", "subgroups"]);
}

/// A1.
#[test]
fn a_change_that_would_leak_dead_letters_names_the_queue() {
    let provider = Issuer::start(1);
    let lab = cluster(
        Lab::alone(),
        &provider,
        &[
            "offsets.topic.num.partitions=1",
            "share.coordinator.state.topic.num.partitions=1",
        ],
    );
    admin(&lab, "queue create pay -p 1");
    admin(
        &lab,
        "acl add --allow Group:support --operation read --topic *",
    );
    let deny = "acl add --deny kim@corp --operation read --topic pay";
    assert_eq!(admin(&lab, deny), "");
    let leak = "queue pay writes its dead letters without their records, because User:kim@corp as a member of Group:support";
    assert!(admin(&lab, TURN_ON).contains(leak));

    let cure = "--deny kim@corp --operation read --topic dlq.pay";
    assert!(!admin(&lab, &format!("acl add {cure}")).contains("queue pay"));
    assert!(admin(&lab, &format!("acl remove {cure} --dry-run")).contains(leak));
    assert!(!admin(&lab, &deny.replace("kim@corp", "reports")).contains("queue pay"));
    assert!(
        admin(&lab, &format!("{} --dry-run", deny.replace("kim", "lee"))).contains("queue pay")
    );
    lab.write(
        "a.toml",
        "[[acl]]\ndeny = \"lee@corp\"\noperations = \"read\"\ntopic = \"pay\"\n",
    );
    let applied = try_admin(&lab, "apply a.toml");
    assert!(
        (applied.stdout() + &applied.stderr()).contains("queue pay"),
        "{}",
        applied.stderr()
    );
    assert!(
        admin(&lab, "quota set user:Group:support --produce 1MiB")
            .contains("quotas know no groups")
    );
}
