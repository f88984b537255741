//! Plans between two states, both of which are written as files.

use std::path::Path;

use ottla_encoding::registry::Stored;
use ottla_schema::Format;

use super::*;
use crate::declared::owned::Section;
use crate::declared::parse::{File, parse};
use crate::declared::render;

const BASE: &str = "owns = { settings = '*', topics = '*', groups = '*', users = '*', acls = '*', quotas = '*', subjects = '*' }
    topic.base = {}";

fn no_file(_: &Path, _: Option<Format>) -> anyhow::Result<Stored> {
    anyhow::bail!("no such file")
}

fn read(texts: &[&str]) -> anyhow::Result<Declared> {
    let texts = texts.iter().filter(|it| !it.is_empty());
    let files: Vec<_> = texts
        .map(|it| File {
            path: "a.toml".into(),
            text: (*it).to_owned(),
        })
        .collect();
    parse(&files, no_file)
}

fn cluster(text: &str) -> Observed {
    let mut cluster = Observed {
        state: read(&[BASE, text]).unwrap().state,
        ..Observed::default()
    };
    let defaults = [("retention.ms", "604800000"), ("cleanup.policy", "delete")];
    let defaults = defaults.map(|(key, value)| (key.to_owned(), value.to_owned()));
    cluster
        .inherited
        .insert(Id::Topic("t".to_owned()), Settings::from(defaults));
    cluster.caller.principal = Some("User:me".to_owned());
    cluster
}

fn towards(cluster: &Observed, text: &str) -> Plan {
    plan(&read(&[BASE, text]).unwrap(), cluster)
}

fn outline(plan: &Plan) -> Vec<String> {
    assert!(plan.obstacles.is_empty(), "{plan:?}");
    let line = |step: &Step| {
        let value = step.edits.first().and_then(|it| it.to.as_deref());
        format!("{:?} {} {}", step.effect, step.id, value.unwrap_or("-"))
    };
    plan.steps.iter().map(line).collect()
}

#[test]
fn a_change_that_can_lose_something_needs_its_flag() {
    for (before, after, expected) in [
        ("topic.t = {}", "", "delete-topics"),
        (
            "",
            "topic.t = { retention.ms = 1, cleanup.policy = 'compact' }",
            "",
        ),
        (
            "topic.t = {}",
            "topic.t.retention.ms = '6d'",
            "shorter-retention",
        ),
        ("topic.t = {}", "topic.t.retention.ms = '7d'", ""),
        ("topic.t = {}", "topic.t.retention.ms = -1", ""),
        (
            "topic.t.retention.ms = -1",
            "topic.t.retention.ms = '999d'",
            "shorter-retention",
        ),
        (
            "topic.t.retention.ms = '8d'",
            "topic.t = {}",
            "shorter-retention",
        ),
        ("topic.t.retention.ms = '1d'", "topic.t = {}", ""),
        // The cluster has not reported the defaults of these.
        (
            "topic.u.retention.ms = '1d'",
            "topic.u = {}",
            "shorter-retention",
        ),
        (
            "topic.t = {}",
            "topic.t.retention.bytes = '1TiB'",
            "shorter-retention",
        ),
        (
            "settings.log.retention.ms = '2d'",
            "settings.log.retention.ms = '1d'",
            "shorter-retention",
        ),
        (
            "topic.t.remote.storage.enable = true",
            "topic.t = {}",
            "shorter-retention",
        ),
        ("topic.t = {}", "topic.t.cleanup.policy = 'delete'", ""),
        (
            "topic.t.cleanup.policy = 'compact'",
            "topic.t = {}",
            "cleanup-policy",
        ),
        (
            "",
            "settings.log.cleanup.policy = 'compact'",
            "cleanup-policy",
        ),
        (
            "topic.t.partitions = 1",
            "topic.t.partitions = 2",
            "more-partitions",
        ),
        (
            "topic.t.replication-factor = 3",
            "topic.t.replication-factor = 2",
            "replication-factor",
        ),
        (
            "topic.t.delete.protection = true",
            "topic.t = {}",
            "delete-topics",
        ),
        ("user.u = {}", "", "delete"),
        (
            "user.u = {}",
            "user.u.mechanisms = 'SCRAM-SHA-512'",
            "delete",
        ),
        ("queue.q.share.retry.delay.ms = 5", "", "delete"),
        (
            "quota = { user = 'u', request_percentage = 5 }",
            "",
            "delete",
        ),
        (
            "acl = { allow = 'u', operations = 'read', topic = 't' }",
            "",
            "delete",
        ),
        (
            "acl = { deny = 'u', operations = 'read', topic = 't' }",
            "",
            "remove-deny",
        ),
        (
            "subject.s.version.1 = { id = 1, schema = '\"int\"' }",
            "",
            "delete",
        ),
    ] {
        let plan = towards(&cluster(before), after);
        assert_eq!(outline(&plan).len(), 1, "{before} -> {after}");
        let risks: Vec<_> = plan.steps[0]
            .risks
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(risks.join(","), expected, "{before} -> {after}");
    }
}

/// For example, a file that omits `min.compaction.lag.ms` must not let compaction remove 30 days of
/// history without a flag.
#[test]
fn only_the_direction_that_lets_records_go_sooner_needs_consent() {
    for (key, longer, sooner) in [
        ("topic.t.min.compaction.lag.ms", "30d", "0"),
        ("settings.log.cleaner.min.compaction.lag.ms", "30d", "0"),
        ("topic.t.max.compaction.lag.ms", "30d", "1d"),
        ("topic.t.min.cleanable.dirty.ratio", "0.9", "0.1"),
        ("topic.t.segment.ms", "30d", "1d"),
        (
            "topic.t.message.timestamp.type",
            "LogAppendTime",
            "CreateTime",
        ),
        ("topic.t.backup.exclude", "false", "true"),
        (
            "topic.t.errors.deadletterqueue.group.enable",
            "true",
            "false",
        ),
        ("queue.q.errors.deadletterqueue.topic.name", "dlq.q", ""),
        (
            "queue.q.errors.deadletterqueue.copy.record.enable",
            "true",
            "false",
        ),
        ("settings.delete.topic.retention.free.percent", "5", "20"),
    ] {
        let needs_consent = |from, to| {
            let plan = towards(
                &cluster(&format!("{key} = '{from}'")),
                &format!("{key} = '{to}'"),
            );
            plan.steps[0].risks.contains(&Risk::ShorterRetention)
        };
        assert!(
            needs_consent(longer, sooner) && !needs_consent(sooner, longer),
            "{key}"
        );
    }
}

#[test]
fn other_spellings_are_no_difference() {
    for (before, after) in [
        (
            "topic.t.retention.ms = 86_400_000",
            "[topic.t]\r\n'retention.ms' = '1d'\r\n",
        ),
        (
            "topic.t.cleanup.policy = 'compact,delete'",
            "topic.t.cleanup.policy = ['delete', 'compact']",
        ),
        (
            "topic.t.min.cleanable.dirty.ratio = 0.5",
            "topic.t.min.cleanable.dirty.ratio = '0.50'",
        ),
        ("topic.t.partitions = 3", "topic.t = {}"),
        ("topic.t = {}", "```toml\n[topic.t]\n```\n"),
        ("", "registry.compatibility = 'backward'"),
        (
            "subject.s.version.1 = { id = 1, schema = '\"int\"' }",
            "subject.s.version.1.schema = '{ \"type\": \"int\" }'",
        ),
    ] {
        assert_eq!(towards(&cluster(before), after), Plan::default(), "{after}");
    }
}

#[test]
fn an_impossible_plan_is_refused() {
    let int = "subject.s.version.1 = { id = 1, schema = '\"int\"' }";
    for (before, after, reason) in [
        (
            "topic.t.partitions = 2",
            "\ntopic.t.partitions = 1",
            "a.toml:2: topic t: partitions cannot",
        ),
        ("topic.t.delete.protection = true", "", "delete.protection"),
        (
            "topic.d = {}",
            "queue.q.errors.deadletterqueue.topic.name = 'd'",
            "dead letters",
        ),
        ("user.me = {}", "", "your own login"),
        ("", "topic = { 'a.b' = {}, a_b = {} }", "collides with a.b"),
        (
            int,
            "subject.s.version.1 = { id = 2, schema = '\"int\"' }",
            "under the id 1",
        ),
        (
            int,
            "subject.s.version.1.schema = '\"long\"'",
            "as a new version",
        ),
        (
            int,
            "subject.r.version.1 = { id = 1, schema = '\"long\"' }",
            "another schema has the id 1",
        ),
        (int, "subject.s.version.3.schema = '\"long\"'", "which is 2"),
        (
            "",
            "subject.s.version.1.schema = '{'",
            "a.toml:1: schema s version 1",
        ),
    ] {
        let obstacles = towards(&cluster(before), after).obstacles;
        assert!(
            obstacles.iter().any(|it| it.contains(reason)),
            "{after}: {obstacles:?}"
        );
    }
}

#[test]
fn the_caller_keeps_its_access() {
    let all =
        |who: &str| format!("[[acl]]\n{who}\noperations = 'all'\ncluster = true\ntopic = '*'\n");
    let mine = all("allow = 'me'");
    let other = all("allow = 'other'");
    let is_refused =
        |cluster: &Observed, after: &str| !towards(cluster, after).obstacles.is_empty();
    let mut found = cluster(&format!("{mine}{other}"));
    found.caller.address = "10.0.0.1".parse().ok();
    for (after, expected) in [
        (other.clone(), true),
        (mine.clone(), false),
        (all("allow = '*'"), false),
        (all("allow = 'me'\nhost = '10.0.0.0/24'"), false),
        (all("allow = 'me'\nhost = '10.0.0.2'"), true),
        (
            format!("{mine}[[acl]]\ndeny = '*'\noperations = 'alter'\ncluster = true"),
            true,
        ),
        (
            format!("{mine}[[acl]]\ndeny = 'me'\noperations = 'all'\ntopic = 'x*'"),
            true,
        ),
        (
            format!("{mine}[[acl]]\ndeny = 'me'\noperations = 'read'\ntopic = '*'"),
            false,
        ),
    ] {
        assert_eq!(is_refused(&found, &after), expected, "{after}");
    }
    found.caller.rules.super_users.insert("User:me".to_owned());
    assert!(!is_refused(&found, &other));
    found.caller.principal = None;
    assert!(
        is_refused(&found, &mine),
        "an unknown caller may be the other user"
    );
    let mut guessed = cluster(&mine);
    guessed.caller.rules.allows_without_acl = true;
    assert!(!is_refused(&guessed, ""));
    guessed.caller.is_guessed = true;
    assert!(is_refused(&guessed, ""), "the setting may be false");
    let mut open = cluster("");
    open.caller.rules.allows_without_acl = true;
    assert!(
        is_refused(&open, &other),
        "the first ACL closes the cluster"
    );
}

#[test]
fn opening_a_resource_to_everybody_counts_as_removing_a_deny() {
    let acl =
        |topic: &str| format!("acl = {{ allow = 'u', operations = 'read', topic = '{topic}' }}");
    let mut open = cluster(&acl("ab*"));
    open.caller.rules.allows_without_acl = true;
    for (remaining, opens) in [("a*", false), ("*", false), ("ab", true), ("abc*", true)] {
        let removal = towards(&open, &acl(remaining)).steps.pop().unwrap();
        assert_eq!(
            removal.risks.contains(&Risk::RemoveDeny),
            opens,
            "{remaining}"
        );
    }
}

#[test]
fn a_deny_is_added_first_and_removed_last() {
    let acls = |topic: &str| {
        format!("acl = {{ allow = '*', deny = 'u', operations = 'read', topic = '{topic}' }}")
    };
    let steps = outline(&towards(&cluster(&acls("a")), &acls("b")));
    let starts: Vec<_> = steps
        .iter()
        .map(|it| it.split_once(" User").unwrap().0)
        .collect();
    assert_eq!(
        starts,
        [
            "Create acl Deny",
            "Create acl Allow",
            "Delete acl Allow",
            "Delete acl Deny"
        ]
    );
}

#[test]
fn a_topic_never_follows_a_default_that_it_is_about_to_override() {
    let plan = towards(
        &cluster("topic.t = {}"),
        "settings.log.retention.ms = 1\ntopic.t.retention.ms = -1",
    );
    assert_eq!(
        outline(&plan),
        [
            "Change topic t 604800000",
            "Change settings 1",
            "Change topic t -1"
        ]
    );
}

#[test]
fn given_ids_are_taken_first_and_an_interrupted_import_ends() {
    let imported = "subject.z.version.1 = { id = 1, schema = '\"int\"' }";
    let plan = towards(
        &cluster(""),
        &format!("subject.a.version.1.schema = '\"long\"'\n{imported}"),
    );
    let expected = [
        "Change subject z IMPORT",
        "Create schema z version 1 1",
        "Create schema a version 1 -",
        "Change subject z -",
    ];
    assert_eq!(outline(&plan), expected);
    let interrupted = cluster(&format!("subject.z.mode = 'IMPORT'\n{imported}"));
    assert_eq!(
        outline(&towards(&interrupted, imported)),
        ["Change subject z -"]
    );
}

#[test]
fn a_mistake_is_reported_with_its_line() {
    for (text, expected) in [
        ("# nothing", "a.toml:1: the file is empty"),
        (
            "[topic.t]\npartitions = = 1",
            "a.toml:2: this is not valid TOML",
        ),
        ("[topic.t]\r\n\r\npartitions = 0", "a.toml:3: partitions"),
        ("[topic.t]\npartitons = 1", "a.toml:2: unknown key"),
        (
            "[topic.t]\nretention.ms = 'soon'",
            "a.toml:2: Invalid value",
        ),
        (
            "\n[topic.shop.orders]\npartitions = 1",
            "a.toml:2: this heading",
        ),
        ("[topics.t]", "a.toml:1: unknown key topics"),
        ("[topic.base]", "already declared at a.toml:2"),
        ("[user.u]\npassword = 'x'", "a.toml:2: unknown key password"),
        (
            "\n[[acl]]\nallow = 'u'\ntopic = 't'",
            "a.toml:2: an ACL needs",
        ),
        (
            "[subject.s.version.1]\nfile = 'x'",
            "a.toml:2: no such file",
        ),
    ] {
        let error = read(&[BASE, text]).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
    assert!(read(&["owns.topics = '*'"]).is_err());
}

#[test]
fn an_acl_is_owned_only_if_all_of_its_resources_are() {
    for (topic, is_owned) in [
        ("shop.a", true),
        ("shop.*", true),
        ("shop*", false),
        ("*", false),
        ("one", true),
        ("one*", false),
    ] {
        let text = format!(
            "owns.acls = ['shop.*', 'one']\nacl = {{ allow = 'u', operations = 'read', topic = '{topic}' }}"
        );
        assert_eq!(read(&[text.as_str()]).is_ok(), is_owned, "{topic}");
    }
}

#[test]
fn an_export_keeps_unusual_names() {
    let text = r#"
        user."a\n\"b\u007f'" = {}
        group."[x]".consumer.session.timeout.ms = 50000
        quota = { user = "CN=a,O=b", default-client-id = true, request_percentage = 0.5, producer_byte_rate = 1025 }
        acl = [
            { allow = ["User: a", "User:a,b", "User:x:y", "Group:g"], operations = "read", group = ["*", "**"], subject = "*" },
            { deny = "*", operations = "read", group = "a*", subject = "*", literal = true, host = "::1" },
        ]"#;
    let first = read(&[BASE, text]).unwrap();
    let exported = render::document(&first.state, &Section::ALL);
    assert_eq!(read(&[exported.as_str()]).unwrap().state, first.state);
}

#[test]
fn absent_deletes_one_resource_by_name() {
    for resource in [
        "[topic.t]\npartitions = 1",
        "[queue.q]\nshare.retry.delay.ms = 5",
        "[user.u]",
        "[[quota]]\nuser = 'u'\nrequest_percentage = 5",
        "[[acl]]\nallow = 'u'\noperations = 'read'\ntopic = 't'",
        "[subject.s]\nversion.1 = { id = 1, schema = '\"int\"' }",
    ] {
        let with = |flag: bool| {
            read(&["topic.base = {}", &format!("{resource}\nabsent = {flag}")]).unwrap()
        };
        let found = cluster(resource);
        assert_eq!(plan(&with(false), &found), Plan::default(), "{resource}");
        let files = with(true);
        let [step] = &plan(&files, &found).steps[..] else {
            panic!("{resource}")
        };
        assert!(
            step.effect == Effect::Delete && !step.risks.is_empty() && files.names(&step.id),
            "{step:?}"
        );
    }
}

/// Owning another team's topic would remove that team's ACLs, so the error advises `owned = false`.
/// The prefix `kafka-*` must not own the cluster's ACLs either.
#[test]
fn a_file_manages_no_acl_that_it_neither_declares_nor_owns() {
    let acl = |user: &str, resource: &str| {
        format!("[[acl]]\nallow = '{user}'\noperations = 'describe'\n{resource}\n")
    };
    let own = acl("pay", "topic = 'shop.orders'");
    let error = read(&["owns.acls = 'kafka-*'", &own])
        .unwrap_err()
        .to_string();
    assert!(error.contains("add owned = false"), "{error}");
    let files = read(&["owns.acls = 'kafka-*'", &format!("{own}owned = false")]).unwrap();
    for (text, expected) in [
        (own, true),
        (acl("shop", "topic = 'shop.orders'"), false),
        (acl("admin", "cluster = true"), false),
        (acl("admin", "topic = 'kafka-logs'"), true),
    ] {
        let id = Id::Acl(cluster(&text).state.acls.pop_first().unwrap());
        assert_eq!(files.manages(&id), expected, "{text}");
    }
}

#[test]
fn a_prefix_of_users_gets_a_warning() {
    for (user, count) in [("m.*", 1), ("*", 0), ("User:*", 0)] {
        let text = format!("acl = {{ deny = '{user}', operations = 'read', topic = 't' }}");
        assert_eq!(read(&[&text]).unwrap().warnings.len(), count, "{user}");
    }
}
