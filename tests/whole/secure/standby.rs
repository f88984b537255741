//! A standby copies users only if the source exports them, and names those that differ otherwise.

use ottla::metadata::mirror::USERS_SCOPE;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::describe_mirrors::DescribeMirrorsRequest;
use serde_json::{Value, json};

use super::sasl::logged_in;
use super::secured;
use crate::lab::client::Client;
use crate::lab::secured::{AUTHORIZER, PASSWORD};
use crate::lab::{Lab, until_answer};

const SETTINGS: [&str; 3] = [
    AUTHORIZER,
    "audit.log={}/audit",
    "offsets.topic.num.partitions=1",
];

fn site() -> Lab {
    let lab = secured("SASL_SSL", &SETTINGS);
    lab.admin("cluster health --wait");
    lab
}

/// A source whose user `mirror` has the rights that docs/failover.md grants.
fn source() -> Lab {
    let lab = site();
    for user in ["mirror", "leaver", "forgetful"] {
        set_password(&lab, "create", user, PASSWORD);
    }
    lab.admin("topic create t -p 1");
    lab.admin("acl add --allow mirror --operation read,describe-configs --topic *");
    lab.admin("acl add --allow mirror --operation describe,describe-configs --group * --cluster");
    lab
}

#[track_caller]
fn set_password(lab: &Lab, verb: &str, user: &str, password: &str) {
    lab.try_admin(&format!("user {verb} {user}"), password)
        .succeeded();
}

/// Writes the file `USER.properties` of `lab`, with which the user logs in at `other`.
fn write_login(lab: &Lab, user: &str, other: &Lab) {
    let properties = format!(
        "security.protocol=SASL_SSL\nssl.truststore.location={}\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.username={user}\nsasl.password={PASSWORD}\n",
        other.path("ca.pem").display()
    );
    lab.write(&format!("{user}.properties"), properties);
}

fn follow(standby: &Lab, source: &Lab) {
    write_login(standby, "mirror", source);
    write_login(standby, "admin", source);
    standby.admin(&format!(
        "mirror create m --standby --yes --source {} --source-config mirror.properties --sync-interval 1s",
        source.address(1)
    ));
}

/// The switch, with the logins that the first one needs.
fn switch(standby: &Lab) -> &'static str {
    write_login(standby, "mirror", standby);
    "mirror switch m --source-admin-config admin.properties --source-config mirror.properties"
}

fn status(lab: &Lab) -> Value {
    let printed = lab.try_admin("mirror status m --json", "").stdout();
    serde_json::from_str::<Value>(&printed).unwrap_or_default()["mirrors"][0].clone()
}

fn logs_in(lab: &Lab, user: &str, password: &str) -> bool {
    lab.try_as(user, password, "topic list", "").code() == 0
}

/// A deleted user logged in again after a switch, and so did a replaced password.
#[test]
fn exported_users_follow_the_active_cluster_through_a_switch() {
    let east = source();
    let west = site();
    east.admin("user allow-export mirror");
    follow(&west, &east);
    west.admin("mirror status m --wait --within 1m");
    assert!(logs_in(&west, "leaver", PASSWORD));
    assert_eq!(status(&west)["users"], 4);
    west.try_admin("user create own", "x")
        .assert_failed(&["standby"]);

    east.admin("user delete leaver --yes");
    set_password(&east, "passwd", "forgetful", "second");
    let receipt = west.admin_json(&format!("{} --yes", switch(&west)));
    assert_eq!(receipt["promotion"]["differences"], json!([]));
    assert!(!logs_in(&west, "leaver", PASSWORD));
    assert!(!logs_in(&west, "forgetful", PASSWORD));
    assert!(logs_in(&west, "forgetful", "second"));

    assert!(west.admin("user list").contains("User:mirror may export"));
    set_password(&west, "create", "joiner", "third");
    until_answer(|| logs_in(&east, "joiner", "third"), |it| *it);
}

#[test]
fn without_the_export_every_command_names_the_users_that_differ() {
    let east = source();
    let west = site();
    // Creating a user takes two requests, and a mirror that looks between them sees a changed
    // password.
    for user in ["mirror", "leaver", "forgetful"] {
        set_password(&west, "create", user, PASSWORD);
    }
    follow(&west, &east);
    west.admin("mirror verify m");
    until_answer(|| status(&west), |it| it["healthy"] == true);

    east.admin("user delete leaver --yes");
    set_password(&east, "passwd", "forgetful", "second");
    set_password(&east, "create", "joiner", "third");
    let names_all = |text: &String| {
        let differences: Vec<_> = text
            .lines()
            .filter(|it| it.starts_with("difference: "))
            .collect();
        let is_named = |user| differences.iter().any(|it| it.contains(user));
        ["leaver", "forgetful", "joiner"].into_iter().all(is_named)
    };
    until_answer(|| west.try_admin("mirror status m", "").stdout(), names_all);
    assert_eq!(status(&west)["healthy"], false);
    let forced = west.admin("mirror promote m --force --dry-run");
    assert!(names_all(&forced), "{forced}");
    let asked = west.try_admin(switch(&west), "").stderr();
    assert!(names_all(&asked) && asked.contains("--yes"), "{asked}");
    let switched = west.admin(&format!("{} --yes", switch(&west)));
    assert!(names_all(&switched), "{switched}");
}

/// The error code of a request for the credentials. Only a successful one may have any content.
fn export(client: Client, user: &str) -> ErrorCode {
    let request = DescribeMirrorsRequest {
        name: None,
        scope: USERS_SCOPE,
    };
    logged_in(client, user).call(0, &request, |it| {
        assert_eq!(it.mirrors.is_empty(), it.error_code.is_error());
        it.error_code
    })
}

/// A3
#[test]
fn only_the_named_principal_gets_the_credentials_and_every_request_is_audited() {
    const REFUSED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
    let mut lab = source();
    let over_tls = |lab: &Lab, user| export(lab.connect_tls(lab.address(1)), user);
    assert_eq!(over_tls(&lab, "mirror"), REFUSED);
    lab.try_as("mirror", PASSWORD, "user allow-export mirror", "")
        .assert_failed(&["Alter"]);
    lab.admin("user allow-export mirror");
    assert_eq!(over_tls(&lab, "mirror"), ErrorCode::None);
    assert_eq!(over_tls(&lab, "admin"), REFUSED);
    lab.admin("cluster read-only");
    lab.admin("user deny-export");
    lab.admin("cluster writable --yes");
    assert_eq!(over_tls(&lab, "mirror"), REFUSED);

    let audit = std::fs::read_to_string(lab.path("audit")).unwrap();
    let exports: Vec<_> = audit
        .lines()
        .filter(|it| it.contains("export the credentials"))
        .map(|line| serde_json::from_str::<Value>(line).unwrap())
        .map(|it| json!([it["principal"], it["error"].is_null()]))
        .collect();
    assert_eq!(
        json!(exports),
        json!([
            ["User:mirror", false],
            ["User:mirror", true],
            ["User:admin", false],
            ["User:mirror", false]
        ])
    );

    lab.admin("user allow-export mirror");
    super::listen(&mut lab, "SASL_PLAINTEXT", &SETTINGS);
    assert_eq!(export(lab.connect(1), "mirror"), REFUSED);
    super::listen(&mut lab, "SASL_SSL", &["authorizer.class.name=off"]);
    assert_eq!(over_tls(&lab, "mirror"), REFUSED);
    lab.try_admin("user allow-export leaver", "")
        .assert_failed(&["authorizer"]);
}
