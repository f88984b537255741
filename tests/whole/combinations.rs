//! Real nodes refuse the combinations that docs/combinations.md lists, and accept the other pairs
//! of topic features.

use std::collections::BTreeSet;
use std::fs;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterableConfig,
};

use crate::lab::run::Done;
use crate::lab::{Lab, until, until_answer};
use crate::restore::read;
use crate::tiering::{self, chunks};

const TIERED: &str = "remote.storage.enable=true";
const COMPACTED: &str = "cleanup.policy=compact";
const INTERNAL: &str = "__consumer_offsets";

/// The features that a setting turns on: the name in the table, a topic that has only this feature,
/// and the setting.
const SETTINGS: [(&str, &str, &str); 7] = [
    ("tiered storage", "tiered", TIERED),
    ("compaction", "compacted", COMPACTED),
    ("flushing", "flushed", "flush.on.ack=true"),
    (
        "unclean elections",
        "unclean",
        "unclean.leader.election.enable=true",
    ),
    ("delete protection", "protected", "delete.protection=true"),
    ("exclusion from backups", "excluded", "backup.exclude=true"),
    (
        "allowing dead letters",
        "dlq",
        "errors.deadletterqueue.group.enable=true",
    ),
];

/// The features that a command uses. `{}` stands for the topic.
const CHANGES: [(&str, &str); 4] = [
    ("producing", "produce {} -K :"),
    ("transactions", "produce {} -K : --transactional-id {}"),
    ("trimming", "topic trim {} --all --yes"),
    ("adding partitions", "topic alter {} --partitions 3"),
];
const QUEUES: (&str, &str) = (
    "queues",
    "consume {} --queue q-{} --from-beginning -n 1 -f %o",
);
const COPIED: (&str, &str) = (
    "changing copied settings",
    "topic alter {} --set retention.ms=-1",
);

type Pair = BTreeSet<String>;

fn pair(one: &str, other: &str) -> Pair {
    [one, other].map(str::to_lowercase).into()
}

struct Table {
    listed: BTreeSet<Pair>,
    refused: BTreeSet<Pair>,
}

impl Table {
    fn read() -> Self {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/combinations.md");
        let page = fs::read_to_string(path).unwrap();
        let mut listed = BTreeSet::new();
        let lines = page.lines().skip_while(|it| !it.starts_with('|'));
        for row in lines.take_while(|it| it.starts_with('|')).skip(2) {
            let combination = row.split('|').nth(1).unwrap().trim();
            let (one, others) = combination.split_once(" + ").unwrap();
            listed.extend(others.split(", ").map(|other| pair(one, other)));
        }
        Self {
            listed,
            refused: BTreeSet::new(),
        }
    }

    /// The command must have failed if the table lists the pair, and succeeded otherwise.
    #[track_caller]
    fn judge(&mut self, one: &str, other: &str, done: &Done) {
        let pair = pair(one, other);
        let is_listed = self.listed.contains(&pair);
        assert_eq!(
            done.code(),
            i32::from(is_listed),
            "{pair:?}: {}{}",
            done.stdout(),
            done.stderr()
        );
        self.refused.extend(is_listed.then_some(pair));
    }

    /// Runs each command on a topic that has `feature`.
    #[track_caller]
    fn try_all(&mut self, lab: &Lab, feature: &str, topic: &str, uses: &[(&str, &str)]) {
        for (other, line) in uses {
            self.judge(
                feature,
                other,
                &lab.try_run(&line.replace("{}", topic), "k:v\n"),
            );
        }
    }
}

fn node() -> Lab {
    let small = [
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
    ];
    Lab::with(&[&tiering::SETTINGS[..], &small, &["flush.on.ack=false"]].concat())
}

#[test]
fn exactly_the_listed_combinations_are_refused() {
    let mut table = Table::read();
    let lab = node();
    for (_, topic, setting) in SETTINGS {
        lab.run(&format!("topic create {topic} -c {setting}"), "");
        lab.run(&format!("produce {topic} -K :"), "k:v\n");
    }
    mirrored_topics(&mut table, &lab);
    restored_topics(&mut table, &lab);
    for (feature, topic, _) in SETTINGS {
        table.try_all(
            &lab,
            feature,
            topic,
            &[QUEUES, ("records without keys", "produce {}")],
        );
        table.try_all(&lab, feature, topic, &CHANGES);
    }
    internal_topics(&mut table, &lab);
    group_names(&mut table, &lab);
    schedules(&mut table, &lab);
    pairs_of_settings(&mut table, &lab);
    defaults(&mut table);
    unfinished_restore(&mut table);
    // An import takes Kafka's directories instead of a running node, so `import.rs` tests this
    // refusal.
    let untried = table.listed.difference(&table.refused).collect::<Vec<_>>();
    assert_eq!(untried, [&pair("import", "tiered storage")]);
}

/// Tries each pair in both orders, with `CreateTopics`, `AlterConfigs` and
/// `IncrementalAlterConfigs`.
fn pairs_of_settings(table: &mut Table, lab: &Lab) {
    for (one, stem, first) in SETTINGS {
        let others = SETTINGS.into_iter().filter(|it| it.0 != one);
        let topics: Vec<_> = others
            .clone()
            .map(|(_, suffix, _)| format!("{stem}-{suffix}"))
            .collect();
        lab.run(&format!("topic create {} -c {first}", topics.join(" ")), "");
        for ((other, _, second), topic) in others.zip(topics) {
            let create = format!("topic create {topic}-new -c {first} -c {second}");
            let alter = format!("topic alter {topic} --set {second}");
            table.try_all(lab, one, &topic, &[(other, &create), (other, &alter)]);
            let expected = if table.listed.contains(&pair(one, other)) {
                ErrorCode::InvalidConfig
            } else {
                ErrorCode::None
            };
            assert_eq!(
                replace_settings(lab, &topic, [first, second]),
                expected,
                "{topic}"
            );
        }
    }
}

fn replace_settings(lab: &Lab, topic: &str, settings: [&str; 2]) -> ErrorCode {
    let configs = settings.map(|setting| {
        let (name, value) = setting.split_once('=').unwrap();
        AlterableConfig {
            name: name.into(),
            value: Some(value.into()),
        }
    });
    let request = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 2,
            resource_name: topic.into(),
            configs: configs.into(),
        }],
        validate_only: false,
    };
    lab.connect(1)
        .call(2, &request, |it| it.responses[0].error_code)
}

/// A default could turn to compaction under a tiered topic, which silently stopped that topic's
/// retention.
fn defaults(table: &mut Table) {
    for scope in ["", "--id 1"] {
        let lab = node();
        lab.run("cluster health --wait", "");
        let mut refuse = |line: &str| {
            table.judge("compaction", "tiered storage", &lab.try_run(line, ""));
        };
        let compact = format!("broker config set log.{COMPACTED} {scope}");
        lab.run(&format!("topic create t -c {TIERED}"), "");
        refuse(&compact);
        lab.run("topic alter t --set cleanup.policy=delete", "");
        lab.run(&compact, "");
        refuse("topic alter t --delete cleanup.policy");
        refuse(&format!("topic create u -c {TIERED}"));
        lab.run("topic create u", "");
        refuse(&format!("topic alter u --set {TIERED}"));
    }
}

/// Trimming a tiered copy was answered with a refusal, but only after the records had been deleted.
fn mirrored_topics(table: &mut Table, source: &Lab) {
    let lab = node();
    let create = format!(
        "mirror create m --source {} --sync-interval 1s",
        source.address(1)
    );
    let internal = lab.try_run(&format!("{create} --topic {INTERNAL}"), "");
    table.judge("mirroring", "internal topics", &internal);
    source.run("topic create later", "");
    lab.run(&create, "");
    lab.run("mirror status m --wait --within 1m", "");
    for (feature, topic, _) in SETTINGS {
        table.try_all(&lab, "mirroring", topic, &CHANGES);
        assert_eq!(read(&lab, topic), "v\n", "{topic}");
        let tier = lab.try_run(&format!("topic alter {topic} --set {TIERED}"), "");
        table.judge(feature, "tiered storage", &tier);
    }
    table.try_all(
        &lab,
        "mirroring",
        "tiered",
        &[QUEUES, COPIED, ("backups", "backup now")],
    );

    let schedule = lab.try_run("topic create timers --deliver-to later", "");
    table.judge("mirroring", "targets of schedules", &schedule);

    lab.run(&format!("topic alter later --set {TIERED}"), "");
    source.run(&format!("topic alter later --set {COMPACTED}"), "");
    until_answer(
        || lab.try_run("mirror status m --json", "").stdout(),
        |it| it.contains("only supports topics with cleanup.policy=delete"),
    );
    lab.run("topic delete later --yes", "");
    until("the topic is copied again", || {
        lab.try_run("topic describe later", "").code() == 0
            && lab.try_run("mirror status m", "").code() == 0
    });
}

fn restored_topics(table: &mut Table, lab: &Lab) {
    const RESTORING: &str = "restoring one topic";
    lab.run("backup now", "");
    // No backup has the records of the excluded topic.
    for (feature, topic, _) in SETTINGS.into_iter().filter(|it| it.1 != "excluded") {
        table.try_all(
            lab,
            feature,
            topic,
            &[(RESTORING, "backup restore {} --as {}-old")],
        );
    }
    lab.run(
        "broker config set delete.topic.retention.free.percent=0",
        "",
    );
    lab.run("topic delete tiered-old --yes", "");
    let lines = [
        "backup restore {}",
        "backup restore flushed --as {}",
        "topic restore tiered-old --as {}",
    ];
    table.try_all(
        lab,
        "internal topics",
        "__transaction_state",
        &lines.map(|it| (RESTORING, it)),
    );
    lab.run("topic restore tiered-old", "");
}

fn internal_topics(table: &mut Table, lab: &Lab) {
    let letters = (
        "receiving dead letters",
        "group config set q errors.deadletterqueue.topic.name={}",
    );
    table.try_all(lab, "internal topics", INTERNAL, &[QUEUES, letters]);
    table.try_all(lab, "internal topics", INTERNAL, &CHANGES);
    for (feature, _, setting) in SETTINGS {
        let done = lab.try_run(&format!("topic alter {INTERNAL} --set {setting}"), "");
        table.judge("internal topics", feature, &done);
    }
}

fn schedules(table: &mut Table, lab: &Lab) {
    const TARGETS: &str = "targets of schedules";
    let others = [
        ("retention limits", "limited", "retention.ms=1000"),
        (
            "requiring schema ids",
            "typed",
            "confluent.value.schema.validation=true",
        ),
    ];
    for (feature, topic, setting) in SETTINGS.into_iter().chain(others) {
        let create = format!("topic create later-{topic} --deliver-to flushed -c {setting}");
        table.judge("schedules", feature, &lab.try_run(&create, ""));
    }
    for (feature, topic, _) in SETTINGS {
        table.try_all(
            lab,
            feature,
            topic,
            &[(TARGETS, "topic create to-{} --deliver-to {}")],
        );
    }
    let keyless = ("records without keys", "produce {}");
    lab.run("topic create plain", "");
    lab.run("topic create timers --deliver-to plain", "");
    table.try_all(lab, "schedules", "timers", &CHANGES);
    table.try_all(lab, "schedules", "timers", &[QUEUES, keyless]);
    lab.run(
        "topic create timeouts --deliver-to plain -c schedule.replace=true",
        "",
    );
    table.try_all(
        lab,
        "replacing schedules",
        "timeouts",
        &[keyless, CHANGES[3]],
    );
    for (feature, topic) in [
        ("schedules", "timers"),
        ("internal topics", INTERNAL),
        ("internal topics", "_schemas"),
    ] {
        table.try_all(
            lab,
            feature,
            topic,
            &[(TARGETS, "topic create nested --deliver-to {}")],
        );
    }
    for line in [
        "topic alter timers --set flush.on.ack=true",
        "topic alter flushed --set flush.on.ack=false",
    ] {
        table.judge(
            "flushing a schedule",
            "a target that does not flush",
            &lab.try_run(line, ""),
        );
    }
    let inherited = lab.try_run("topic alter unclean --set schedule.target=plain", "");
    table.judge("schedules", "converting an existing topic", &inherited);
}

fn group_names(table: &mut Table, lab: &Lab) {
    lab.run("produce jobs", "a\nb\n");
    for (first, second) in [("group", "queue"), ("queue", "group")] {
        let line = |kind| format!("consume jobs --{kind} {first} --from-beginning -n 1");
        lab.run(&line(first), "");
        table.judge(
            "queues",
            "a consumer group of the same name",
            &lab.try_run(&line(second), ""),
        );
    }
}

/// A damaged object keeps the restore from finishing.
fn unfinished_restore(table: &mut Table) {
    let lab = node();
    lab.run("topic create t -p 2", "");
    for partition in 0..2 {
        lab.run(&format!("produce t -p {partition}"), "a\n");
    }
    lab.run("backup now", "");
    let chunk = &chunks(&lab)[0];
    let mut bytes = fs::read(chunk).unwrap();
    bytes[7] ^= 1;
    fs::write(chunk, bytes).unwrap();
    until("the intact partition has a record to trim", || {
        lab.try_run("backup restore t --as copy --within 1s", "");
        lab.try_run("consume copy --from-beginning --exit", "")
            .stdout()
            == "a\n"
    });
    let tier = format!("topic alter copy --set {TIERED}");
    table.try_all(
        &lab,
        "unfinished restore",
        "copy",
        &[COPIED, ("changing tiering", &tier)],
    );
    table.try_all(&lab, "unfinished restore", "copy", &CHANGES);
}

#[test]
fn one_request_cannot_compact_by_default_and_tier_a_topic() {
    let lab = node();
    lab.run("topic create t", "");
    let changes = [
        (4, "", "log.cleanup.policy", "compact"),
        (2, "t", "remote.storage.enable", "true"),
    ];
    let resources = changes.map(|(resource_type, name, key, value)| AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: vec![AlterableConfig {
            name: key.into(),
            value: Some(value.into()),
        }],
    });
    let request = AlterConfigsRequest {
        resources: resources.into(),
        validate_only: false,
    };
    let codes = lab.connect(1).call(2, &request, |it| {
        [0, 1].map(|index| it.responses[index].error_code)
    });
    assert_eq!(codes, [ErrorCode::None, ErrorCode::InvalidConfig]);
}
