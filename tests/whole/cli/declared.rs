//! `ottla export`, `ottla diff` and `ottla apply`.

use std::io::{BufRead as _, BufReader};

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rustix::process::Signal;

use super::member::Consumer;
use super::secured::{ADMIN, secured};
use crate::lab::Lab;
use crate::lab::run::signal;

const ALL_BUT_TOPICS: &str =
    "--allow delete,shorter-retention,cleanup-policy,more-partitions,remove-deny";

#[test]
fn a_secured_cluster_is_exported_and_applied_to_an_empty_one() {
    let source = secured(&[]);
    source.write("pw.txt", "first-secret");
    source.write("int.avsc", r#""int""#);
    source.write("long.avsc", r#""long""#);
    source.write("any.json", r#"{"type": "object"}"#);
    source.write(
        "money.proto",
        r#"syntax = "proto3"; message Money { int64 cents = 1; }"#,
    );
    source.write(
        "bill.proto",
        r#"syntax = "proto3"; import "money.proto"; message Bill { Money sum = 1; }"#,
    );
    for line in [
        "topic create shop.orders -p 3 -c retention.ms=30d -c cleanup.policy=compact",
        "broker config set log.retention.ms=14d",
        "queue create jobs --lock 5m",
        "group config set billing consumer.session.timeout.ms=50000",
        "user create shop --new-password-file pw.txt",
        "acl add --allow shop --consumer --topic shop. --group shop. --prefixed",
        "acl add --deny * --operation write --subject money --host 10.0.0.0/8",
        "quota set user:shop default-client-id --produce 5MiB",
        "quota set ip:10.0.0.1 --connections 20",
        "schema register money money.proto",
        "schema register count int.avsc",
        "schema register bill bill.proto --reference money.proto=money:1",
        "schema register count long.avsc",
        "schema register any any.json",
        "schema delete count --version 1 --yes",
        "schema config money --compatibility FULL --mode READONLY",
        "schema config --compatibility FORWARD",
    ] {
        source.admin(line);
    }
    let target = secured(&[]);
    source.admin(&format!("export {}", target.path("files").display()));
    assert_eq!(target.try_admin("diff files", "").code(), 10);
    let empty = target.admin("export");
    target
        .try_admin("apply files --yes", "")
        .assert_said(1, &["users.toml:", "PASSWORD_SHOP"]);
    let apply = |flag: &str| {
        target.try_with(
            &format!("apply files {flag} {ADMIN}"),
            &[("PASSWORD_SHOP", "second")],
            b"",
        )
    };
    apply("--dry-run").succeeded();
    apply("").assert_said(1, &["--yes"]);
    assert_eq!(target.admin("export"), empty);

    apply("--yes").succeeded();
    assert_eq!(target.admin("diff files"), "no differences\n");
    assert_eq!(target.admin("export"), source.admin("export"));
    for line in [
        "acl list",
        "quota list",
        "user list",
        "queue list",
        "schema list",
        "group config list jobs",
        "schema config money",
    ] {
        assert_eq!(target.admin(line), source.admin(line));
    }
    assert!(
        target
            .try_as("shop", "second", "topic list", "")
            .succeeded()
            .contains("shop.orders")
    );
    apply("--yes").assert_said(0, &["keep their passwords (shop)"]);

    target.admin("acl add --allow shop --operation all --cluster");
    target.write("owns.toml", "owns.acls = '*'");
    let refused = target.try_as(
        "shop",
        "second",
        "apply owns.toml files/acls.toml --yes --allow delete",
        "",
    );
    refused.assert_said(1, &["your own access", "User:shop would lose Alter"]);
}

#[test]
fn nothing_is_applied_unless_the_whole_plan_is_allowed_and_valid() {
    let lab = Lab::start();
    lab.run(
        "topic create shop.old shop.kept other -c retention.ms=30d",
        "",
    );
    let before = lab.run("export", "");
    let owns = "[owns]\ntopics = ['shop.*']\n";
    let file = format!("{owns}[topic.'shop.added']\n[topic.'shop.kept']\n");
    let invalid = format!("{file}[topic.'shop.wide']\nreplication-factor = 2\n");
    let both = "--allow delete-topics,shorter-retention";
    for (text, flags, reason) in [
        ("", both, "empty"),
        (owns, both, "declare no resource"),
        (file.as_str(), ALL_BUT_TOPICS, "add --keep-undeclared"),
        (
            file.as_str(),
            "--allow delete-topics",
            "--allow shorter-retention",
        ),
        (invalid.as_str(), both, "a.toml:5: topic shop.wide"),
    ] {
        lab.write("a.toml", text);
        lab.try_run(&format!("apply a.toml --yes {flags}"), "")
            .assert_said(1, &[reason]);
    }
    assert_eq!(lab.run("export", ""), before);

    let from_windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    lab.write(
        "a.toml",
        from_windows
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<u8>>(),
    );
    lab.run(&format!("apply a.toml --yes {both}"), "");
    assert_eq!(lab.run("diff -", &file), "no differences\n");
    let topics = lab.run("topic list", "");
    assert!(
        topics.contains("other") && !topics.contains("shop.old"),
        "{topics}"
    );
}

#[test]
fn a_refused_import_leaves_the_subject_writable() {
    let lab = Lab::start();
    lab.write("int.avsc", r#""int""#);
    lab.run("schema register gone int.avsc", "");
    lab.run("schema delete gone --permanent --yes", "");
    let file = "owns.subjects = 's'\nsubject.s.version.1 = { id = 1, schema = '\"long\"' }";
    lab.try_run("apply - --yes", file)
        .assert_said(1, &["has or had that id"]);
    lab.run("schema register s int.avsc", "");
}

/// Declares a random half of the possible resources.
fn random_file(random: &mut StdRng, round: usize) -> String {
    let mut blocks = vec![
        "owns = { topics = 'r*', groups = 'r*', users = 'r*', acls = 'r*', quotas = 'r*', subjects = 'r*' }".to_owned(),
    ];
    for n in 1..=6 {
        let number = [2, 3, 4].choose(random).unwrap();
        let policy = ["compact", "delete"].choose(random).unwrap();
        let permission = ["allow", "deny"].choose(random).unwrap();
        for block in [
            format!(
                "[topic.r{n}]\npartitions = {round}\nretention.ms = '{number}d'\ncleanup.policy = '{policy}'"
            ),
            format!("[queue.r{n}]\nshare.delivery.count.limit = {number}"),
            format!("[user.r{n}]\npassword-file = 'admin.txt'"),
            format!(
                "[[acl]]\n{permission} = 'r{number}'\noperations = ['read', 'write']\ntopic = 'r{n}*'"
            ),
            format!("[[quota]]\nuser = 'r{n}'\nproducer_byte_rate = '{number}MiB'"),
            format!(
                "[subject.r{n}.version.1]\nid = {n}\nschema = '{{\"type\": \"fixed\", \"name\": \"F\", \"size\": {n}}}'"
            ),
        ] {
            if [true, false].choose(random) == Some(&true) {
                blocks.push(block);
            }
        }
    }
    blocks.join("\n")
}

#[test]
fn random_edits_converge_although_apply_is_killed() {
    let lab = secured(&[]);
    lab.admin("broker config set delete.topic.retention.ms=0");
    let mut random = StdRng::seed_from_u64(1);
    let apply = format!("apply a.toml --yes {ALL_BUT_TOPICS},delete-topics");
    for round in 1..=4 {
        lab.write("a.toml", random_file(&mut random, round));
        let mut child = lab.background(&format!("{apply} {ADMIN}"));
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let skipped = *[0, 2, 5].choose(&mut random).unwrap();
        let progress = lines
            .by_ref()
            .map(Result::unwrap)
            .filter(|it| it.starts_with("done: "))
            .nth(skipped);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(progress.is_some(), "round {round}: {}", lab.admin(&apply));
        // The last request of the killed command may take effect after the next command has made
        // its plan.
        if lab.try_admin(&apply, "").code() != 0 {
            lab.admin(&apply);
        }
        assert_eq!(
            lab.admin("diff a.toml"),
            "no differences\n",
            "round {round}"
        );
    }
}

#[test]
fn a_restricted_export_manages_only_what_it_saw() {
    let lab = secured(&[]);
    lab.write("pw.txt", "first-secret");
    lab.admin("topic create orders hidden");
    lab.admin("user create alice --new-password-file pw.txt");
    lab.admin("acl add --allow alice --operation describe --topic orders");
    let as_alice = |line: &str| lab.try_as("alice", "first-secret", line, "");
    as_alice("export --only topics").assert_said(1, &["needs the permission DescribeConfigs"]);
    as_alice("queue describe jobs").assert_said(1, &["Describe on the group"]);
    let grant = "acl add --allow alice --operation describe-configs --topic orders";
    as_alice(&format!("{grant} --dry-run")).assert_said(0, &["dry run: nothing was changed"]);
    lab.admin(grant);
    as_alice("export files --only topics").succeeded();
    assert_eq!(lab.admin("diff files"), "no differences\n");
}

#[test]
fn a_plan_may_grant_the_rights_that_its_later_steps_need() {
    let lab = secured(&[]);
    lab.write("pw.txt", "first-secret");
    lab.admin("topic create orders -p 1");
    lab.admin("user create alice --new-password-file pw.txt");
    lab.admin("acl add --allow alice --operation all --cluster");
    lab.admin(
        "acl add --allow alice --operation describe --operation describe-configs --topic orders",
    );
    let file = r#"
        [topic.orders]
        partitions = 2
        retention.ms = "300d"

        [[acl]]
        allow = "alice"
        operations = ["alter", "alter-configs"]
        topic = "orders"
    "#;
    lab.write("grant.toml", file);
    let said = lab.try_as(
        "alice",
        "first-secret",
        "apply grant.toml --yes --allow more-partitions",
        "",
    );
    said.assert_said(
        0,
        &["fails unless an earlier step of the plan makes it valid"],
    );
    assert_eq!(lab.admin("diff grant.toml"), "no differences\n");
}

#[test]
fn mistakes_in_the_topics_of_a_queue_are_pointed_out() {
    let lab = Lab::with(super::GROUPS);
    let file = "owns.groups = 'q'\n[queue.q]\ntopics = ['jobs']\nerrors.deadletterqueue.topic.name = 'dlq.q'";
    lab.try_run("apply - --dry-run", file)
        .assert_said(1, &["jobs does not exist and is not declared"]);
    lab.run("topic create jobs", "");
    lab.try_run("apply - --yes", file)
        .assert_said(0, &["dlq.q may not accept dead letters"]);
    lab.try_run("queue describe q", "")
        .assert_said(0, &["dead-letter topic dlq.q does not exist"]);

    let cure = "group delete-offsets q --topic typo";
    lab.try_run("queue create q --topic typo", "")
        .assert_said(0, &[cure]);
    assert!(lab.try_run("diff -", file).stderr().contains(cure));
    lab.run(&format!("{cure} --yes"), "");
    assert!(!lab.try_run("diff -", file).stderr().contains(cure));
    lab.try_run("topic delete dlq.q --dry-run", "")
        .assert_said(0, &["is a dead-letter topic"]);
}

/// New topics share requests, in which each has its own outcome.
#[test]
fn one_invalid_topic_among_many_is_named_and_stops_the_plan() {
    let lab = Lab::start();
    let valid: Vec<_> = (0..45).map(|n| format!("[topic.t{n}]\n")).collect();
    let valid = valid.concat();
    lab.write(
        "a.toml",
        format!("{valid}[topic.t2x]\nreplication-factor = 3\n"),
    );
    lab.try_run("apply a.toml --yes", "")
        .assert_failed(&["nothing was changed", "t2x"]);
    assert!(!lab.run("topic list", "").contains("t1"));
    lab.write("a.toml", valid);
    lab.try_run("apply a.toml --yes", "")
        .assert_said(0, &["(21 of 45)", "applied 45 changes"]);
    lab.run("diff a.toml", "");
}

#[test]
fn a_dry_run_is_not_throttled_and_checks_a_schedule_whose_target_is_new() {
    let lab = Lab::start();
    lab.run("quota set default-user --mutations 5", "");
    let topics: Vec<_> = (0..9)
        .map(|n| format!("[topic.t{n}]\npartitions = 10\n"))
        .collect();
    let file = format!("{}[topic.later]\nschedule.target = 't0'\n", topics.concat());
    lab.run("apply - --dry-run", &file);
    lab.try_run(
        "apply - --dry-run",
        &format!("{file}replication-factor = 3\n"),
    )
    .assert_failed(&["later"]);
}

#[test]
fn an_interrupted_apply_says_how_to_finish() {
    let lab = Lab::start();
    // The progress exceeds what a pipe holds, so the command cannot end before the signal.
    let quotas: Vec<_> = (0..500)
        .map(|n| format!("[[quota]]\nuser = 'u{n:0200}'\nrequest_percentage = 5\n"))
        .collect();
    lab.write("a.toml", format!("owns.quotas = '*'\n{}", quotas.concat()));
    let mut child = lab.background("apply a.toml --yes");
    let mut plan = child.stdout.take().unwrap();
    let reader = std::thread::spawn(move || std::io::copy(&mut plan, &mut std::io::sink()));
    let mut lines = BufReader::new(child.stderr.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert!(lines.any(|it| it.starts_with("done: ")));
    signal(child.id(), Signal::INT);
    assert!(lines.any(|it| it.contains("run `ottla apply` again")));
    assert_eq!(child.wait().unwrap().code(), Some(1));
    reader.join().unwrap().unwrap();
}

/// An export owned every topic, so the flag that `apply` advised deleted the one that an
/// application had created.
#[test]
fn an_applications_topic_blocks_no_change_and_stays() {
    let lab = Lab::start();
    lab.run("topic create orders", "");
    lab.run("export files", "");
    lab.run("produce changelog", "state\n");
    lab.write("files/more.toml", "[topic.refunds]");
    lab.run("apply files --yes", "");
    lab.write(
        "files/more.toml",
        "owns.topics = '*'\ntopic.refunds.absent = true",
    );
    lab.run(
        "apply files --yes --keep-undeclared --allow delete-topics",
        "",
    );
    let topics = lab.run("topic list", "");
    assert!(
        topics.contains("changelog") && !topics.contains("refunds"),
        "{topics}"
    );
}

/// Reverting the commit that had deleted a topic created an empty one, with exit code 0.
#[test]
fn apply_stops_at_a_restorable_topic_and_at_the_name_of_a_consumer_group() {
    let lab = Lab::with(super::GROUPS);
    lab.run("produce orders", "a\n");
    lab.run("topic delete orders --yes", "");
    lab.try_run("apply - --yes", "[topic.orders]")
        .assert_said(1, &["ottla topic restore orders"]);
    lab.run("topic restore orders", "");
    lab.run("apply - --yes", "[topic.orders]");
    assert_eq!(
        lab.run("consume orders --group g --from-beginning -n 1", ""),
        "a\n"
    );
    lab.try_run("apply - --dry-run", "queue.g.topics = 'orders'")
        .assert_said(1, &["is not a share group"]);
}

/// A declared queue dropped its failed jobs without a word, and `lock` was refused.
#[test]
fn a_declared_queue_takes_the_words_of_queue_create() {
    let lab = Lab::with(super::GROUPS);
    let plain = "owns.topics = '*'\n[topic.mail]\n[queue.mail]\ntopic = 'mail'\n";
    lab.try_run("apply - --yes", plain)
        .assert_said(0, &["keeps no dead letters"]);
    let full = format!(
        "{plain}lock = '5m'\nmax-deliveries = 3\nretry-delay = '10s'\ndead-letter-topic = 'dlq.mail'"
    );
    lab.run("apply - --yes", &full);
    let rest =
        lab.json("queue create mail --lock 5m --max-deliveries 3 --retry-delay 10s --dry-run");
    assert_eq!(
        [
            &rest["queue"]["action"],
            &rest["dead_letter_topic"]["action"]
        ],
        ["keep"; 2]
    );
    assert!(
        lab.run("export --prefix mail", "")
            .contains(r#"[topic."dlq.mail"]"#)
    );
    lab.try_run("apply - --dry-run", "queue.renamed.topic = 'mail'")
        .assert_said(0, &["oldest job of mail"]);
    lab.try_run("apply - --yes --keep-undeclared", plain)
        .assert_said(1, &["--allow shorter-retention"]);
}

#[test]
fn apply_leaves_no_queue_with_a_topic_that_refuses_its_letters() {
    let lab = Lab::with(super::GROUPS);
    lab.try_run("apply - --yes", "queue.q.dead-letter-topic = 'failed'")
        .assert_said(1, &["use dlq.failed"]);
    lab.run("topic create dlq.q", "");
    lab.run("apply - --yes", "queue.q.dead-letter-topic = 'dlq.q'");
    lab.try_run("apply - --yes", "[topic.'dlq.q']")
        .assert_said(1, &["--allow shorter-retention"]);
    lab.try_run("apply - --yes", "topic.'dlq.q'.absent = true")
        .assert_said(1, &["is a dead-letter topic"]);
}

#[test]
fn an_implied_dead_letter_topic_has_room_for_the_largest_job() {
    let lab = Lab::with(super::GROUPS);
    lab.run("topic create old -c max.message.bytes=5000000", "");
    for (topic, size) in [("old", "5001024"), ("new", "1049612")] {
        let file =
            format!("[topic.new]\n[queue.{topic}]\ntopic = '{topic}'\ndead-letter-topic = 'dlq.q'");
        let plan = lab.run("apply - --dry-run", &file);
        assert!(plan.contains(size), "{plan}");
    }
}

#[test]
fn a_plan_names_its_cluster_and_what_a_deletion_takes() {
    let lab = Lab::with(super::GROUPS);
    lab.run("produce orders", "a\nb\n");
    lab.run("consume orders --group billing --from-beginning -n 1", "");
    lab.run("queue create packers --topic orders", "");
    let file = "topic.orders.absent = true\ntopic.new = {}";
    let plan = lab.try_run("diff -", file).stdout();
    let totals = "1 to create, 0 to change and 1 to delete in the cluster ";
    assert!(
        plan.contains("records: 2, size: ") && plan.contains("B, readers: billing, packers"),
        "{plan}"
    );
    let id = plan
        .split_once(totals)
        .unwrap()
        .1
        .split(' ')
        .next()
        .unwrap();
    assert_eq!(
        lab.try_run(
            "diff -",
            &format!("cluster-id = ['standby', '{id}']\n{file}")
        )
        .code(),
        10
    );
    lab.try_run("apply - --yes", "cluster-id = 'staging'\n[topic.new]")
        .assert_said(1, &["for the cluster staging", id]);
}

/// The command in backticks that starts with `ottla` and `start`, without a shell's quotes.
fn advised(said: &str, start: &str) -> String {
    let mut commands = said.split('`').filter_map(|it| it.strip_prefix("ottla "));
    commands
        .find(|it| it.starts_with(start))
        .expect(said)
        .replace('\'', "")
}

/// Taking Write out of an entry gave only "no differences", and the user could still write.
#[test]
fn a_narrowed_acl_names_the_rights_that_remain() {
    let lab = secured(&[]);
    lab.admin("acl add --allow app --allow other --operation read,write --topic pay --prefixed");
    lab.try_admin("diff -", "user.app.absent = true")
        .assert_said(0, &["to Read", "to Write"]);
    let file = "[[acl]]\nallow = 'app'\noperations = 'read'\ntopic = 'pay*'";
    let applied = lab.try_admin("apply - --yes", file);
    applied.assert_said(0, &["to Write", "Other files may"]);
    let cure = advised(&applied.stderr(), "acl remove");
    lab.admin(&format!("{cure} --yes"));
    let compared = lab.try_admin("diff -", file);
    assert_eq!(compared.code(), 0);
    assert!(!compared.stderr().contains("warning"));
    lab.admin("acl check other write topic:pay");
}

/// The advised command ignored the file, so the topic got the cluster's defaults.
#[test]
fn the_advised_fresh_start_makes_the_declared_topic() {
    let lab = Lab::start();
    let file = "[topic.stock]\npartitions = 2\ncleanup.policy = 'compact,delete'";
    lab.run("apply - --yes", file);
    lab.run("topic delete stock --yes", "");
    let refused = lab.try_run("apply - --yes", file);
    lab.run(&advised(&refused.stderr(), "topic create"), "");
    assert_eq!(lab.run("diff -", file), "no differences\n");
}

/// Declaring the topic reset its size limit, so the letters of large jobs were empty.
#[test]
fn a_declared_dead_letter_topic_has_room_for_the_largest_job() {
    let lab = Lab::with(super::GROUPS);
    let implied = "topic.q.max.message.bytes = 5000000\nqueue.q = { topic = 'q', dead-letter-topic = 'dlq.q' }";
    let declared = format!("{implied}\ntopic.'dlq.q'.retention.ms = '30d'");
    assert!(lab.run("apply - --dry-run", &declared).contains("5001024"));
    lab.run("apply - --yes", implied);
    lab.run("apply - --yes", &declared);
    assert!(lab.run("topic config list dlq.q", "").contains("5001024"));
}

/// A delay above the default maximum worked only in `queue create`.
#[test]
fn a_long_retry_delay_raises_its_maximum() {
    let lab = Lab::with(super::GROUPS);
    let file = "[queue.q]\nretry-delay = '2h'";
    lab.run("apply - --yes", file);
    lab.run("diff -", &format!("{file}\nmax-retry-delay = '2h'"));
    lab.try_run("apply - --yes", &format!("{file}\nmax-retry-delay = '1h'"))
        .assert_said(1, &["must not exceed"]);
}

/// The dry run passed, and the real run failed after it had created the topic.
#[test]
fn a_topic_is_added_to_a_queue_that_has_workers() {
    let lab = Lab::with(super::GROUPS);
    lab.run("produce old", "a\n");
    lab.run("apply - --yes", "queue.q.topics = 'old'");
    let mut worker = Consumer::of(lab.background("consume old --queue q"));
    assert_eq!(worker.line(), "a\n");
    let file = "queue.q.topics = ['old', 'new']";
    lab.try_run("apply - --dry-run", file)
        .assert_said(1, &["new does not exist"]);
    lab.try_run("apply - --yes", &format!("{file}\n[topic.new]"))
        .assert_said(0, &["once they subscribe"]);
    lab.run("produce new", "b\n");
    assert_eq!(lab.run("consume new --queue q -n 1", ""), "b\n");
    assert_eq!(worker.end(Signal::TERM), "");
}

/// The only advice for a topic that was created again was to delete it, and an absent queue stayed
/// without a word.
#[test]
fn absent_entries_explain_how_to_keep_a_topic_and_to_delete_a_queue() {
    let lab = Lab::with(super::GROUPS);
    lab.run("queue create q", "");
    lab.try_run("apply - --yes", "topic.q.absent = true")
        .assert_said(1, &["remove absent = true", "--allow delete-topics"]);
    let file = "queue.q.absent = true";
    lab.run("apply - --yes --allow delete", file);
    let cure = advised(&lab.try_run("diff -", file).stderr(), "queue delete");
    lab.run(&format!("{cure} --yes"), "");
    assert!(!lab.try_run("diff -", file).stderr().contains("warning"));
}

/// Both passed without a warning.
#[test]
fn a_tiny_retention_and_a_dropped_flush_on_ack_cause_warnings() {
    let lab = Lab::start();
    lab.try_run("topic create t -c retention.ms=7 -c flush.on.ack=true", "")
        .assert_said(0, &["write 7d"]);
    lab.try_run("apply - --yes", "topic.t.retention.ms = 7")
        .assert_said(0, &["write 7d", "declare flush.on.ack = true"]);
}
