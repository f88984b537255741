//! Table tests of the rules by which the nodes' settings agree.

use ottla_metadata::image::Condition;
use ottla_metadata::node::NodeRecord;
use ottla_metadata::record::{BrokerRegistration, Record};

use super::*;
use crate::Sources;

#[test]
fn every_compared_setting_exists_and_the_defaults_of_topics_are_found() {
    for (name, ..) in SETTINGS {
        assert!(broker_keys::find(name).is_some(), "{name}");
        assert!(
            !name.starts_with("log.") || topic_key(name).is_some(),
            "{name}"
        );
    }
}

/// N2. A broker that joins without the cluster's retention setting, and holds no replica, must
/// not make every topic keep records for the default of a week.
#[test]
fn only_the_holders_of_a_partition_have_a_say_in_its_retention() {
    let mut image = MetadataImage::default();
    for (node, value) in [(1, "10"), (2, "20"), (3, "30")] {
        let known = NodeRecord {
            is_broker: false,
            ..NodeRecord::default()
        };
        let values = vec![("log.retention.ms".to_owned(), value.to_owned())];
        let settings = Condition::Settings { node, values }.into();
        let value = Some(known);
        let records = [Record::Node { node, value }, settings];
        image.apply_records(&records).unwrap();
    }
    assert!(Holders::matter(&image));
    // Node 9 has not declared its default of a week yet.
    let fixed = StaticConfig::default();
    let id = |node: &i32| BrokerId::from_wire(*node).unwrap();
    for (replicas, expected) in [
        (&[1][..], "10"),
        (&[1, 2], "20"),
        (&[3, 1], "30"),
        (&[1, 9], "604800000"),
    ] {
        let replicas: Vec<_> = replicas.iter().map(id).collect();
        let holders = Holders::of(id(&9), &replicas);
        let overrides = holders.topic_overrides(&Layers::of_static(&fixed), &image);
        assert_eq!(overrides["retention.ms"], expected, "{replicas:?}");
    }
}

#[test]
fn the_safest_value_keeps_the_most() {
    let of = |safest: Safest, values: &[&str]| safest.of(values.iter().copied()).unwrap();
    assert_eq!(of(Safest::Largest, &["9", "10"]), "10");
    assert_eq!(of(Safest::Largest, &["-1", "10"]), "-1");
    assert_eq!(of(Safest::Smallest, &["10", "0"]), "0");
    assert_eq!(
        of(Safest::Common, &["compact,delete", "compact"]),
        "compact"
    );
    assert_eq!(of(Safest::Common, &["delete", "compact"]), "");
    assert_eq!(of(Safest::Off, &["true", "false"]), "false");
}

/// Node 1 with these settings.
fn node(settings: &str) -> NodeConfig {
    let pairs = settings
        .split_whitespace()
        .filter_map(|it| it.split_once('='));
    let flags = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let sources = Sources {
        flags: flags.collect(),
        ..Sources::default()
    };
    NodeConfig::load(&sources).unwrap()
}

/// The metadata in which broker 1, 2 and so on have declared these settings. A broker with `None`
/// has declared nothing.
fn declared(brokers: &[Option<&str>]) -> MetadataImage {
    let mut image = MetadataImage::default();
    for (id, settings) in (1..).zip(brokers) {
        image.apply_records(&[registration(id)]).unwrap();
        if let Some(settings) = settings {
            let values = Vec::from_iter(declare(&node(settings), None));
            let declaration = Condition::Settings { node: id, values };
            image.apply_records(&[declaration.into()]).unwrap();
        }
    }
    image
}

fn registration(broker: i32) -> Record {
    Record::BrokerRegistration(BrokerRegistration {
        broker,
        epoch: broker.into(),
        incarnation: [1; 16],
        registered_at: 1,
        endpoints: Vec::new(),
        rack: None,
        directories: Vec::new(),
        feature_min: 1,
        feature_max: 1,
        fenced: false,
        in_controlled_shutdown: false,
    })
}

fn settle(settings: &str, brokers: &[Option<&str>], has_new_disk: bool) -> Settlement {
    let start = Start {
        config: &node(settings),
        image: &declared(brokers),
        has_new_disk,
    };
    start.settle()
}

fn lines(values: &Overrides) -> String {
    let lines: Vec<_> = values
        .iter()
        .map(|(key, it)| format!("{key}={it}"))
        .collect();
    lines.join(" ")
}

/// N5. For each setting: a value that is safer than the default, and one that is less safe.
#[test]
fn a_missing_line_is_carried_over_only_if_the_default_is_less_safe() {
    let table = [
        ("backup.retention.ms", Some("-1"), Some("1000")),
        ("delete.topic.retention.free.percent", Some("0"), Some("50")),
        ("delete.topic.retention.ms", Some("86400001"), Some("0")),
        ("flush.on.ack", Some("true"), None),
        (
            "log.cleaner.delete.retention.ms",
            Some("86400001"),
            Some("1"),
        ),
        ("log.cleaner.min.compaction.lag.ms", Some("1"), None),
        (
            "log.cleanup.policy",
            Some("compact"),
            Some("compact,delete"),
        ),
        ("log.flush.interval.messages", Some("1"), None),
        ("log.retention.bytes", None, Some("1000000")),
        ("log.retention.ms", Some("-1"), Some("1000")),
        ("offsets.retention.minutes", Some("10081"), Some("1")),
        (
            "transactional.id.expiration.ms",
            Some("604800001"),
            Some("1000"),
        ),
    ];
    assert!(carried_settings().map(|it| it.0).eq(table.map(|it| it.0)));
    for (name, safer, less_safe) in table {
        if let Some(value) = safer {
            let line = format!("{name}={value}");
            let settled = settle("", &[Some(&line)], false);
            assert_eq!(lines(&settled.carried), line);
            assert_eq!(settled.weakened, []);
        }
        if let Some(value) = less_safe {
            let line = format!("{name}={value}");
            assert_eq!(settle("", &[Some(&line)], false), Settlement::default());
        }
    }
}

#[test]
fn a_new_node_or_disk_follows_the_other_nodes_if_they_agree() {
    const EVER: Option<&str> = Some("log.retention.ms=-1");
    const MONTH: Option<&str> = Some("log.retention.hours=720");
    const HOUR: Option<&str> = Some("log.retention.hours=1");
    const WEEK: Option<&str> = Some("");
    let table: [(&[_], _, _); 10] = [
        (&[None], true, None),
        (&[None, EVER, EVER], true, Some("-1")),
        (&[None, None, MONTH], true, Some("2592000000")),
        (&[None, EVER, MONTH], true, None),
        (&[None, HOUR, HOUR], true, None),
        // With its old disk, a node has only its own past.
        (&[WEEK, EVER, EVER], false, None),
        (&[MONTH, EVER, EVER], false, Some("2592000000")),
        (&[MONTH, EVER, EVER], true, Some("-1")),
        (&[EVER, WEEK, WEEK], true, Some("-1")),
        (&[MONTH, EVER, WEEK], true, Some("2592000000")),
    ];
    for (brokers, has_new_disk, expected) in table {
        let carried = settle("", brokers, has_new_disk).carried;
        let found = carried.get("log.retention.ms").map(String::as_str);
        assert_eq!(found, expected, "{brokers:?} {has_new_disk}");
    }
}

#[test]
fn a_value_that_is_written_out_counts_unless_it_is_kafkas_stock_line() {
    let before = [Some("log.retention.ms=-1")];
    for (settings, weakened_to) in [
        ("log.retention.ms=604800000", Some("604800000")),
        ("log.retention.minutes=1", Some("60000")),
        ("log.retention.hours=169", Some("608400000")),
        ("log.retention.hours=168 log.retention.ms=5", Some("5")),
        ("log.retention.hours=-1", None),
    ] {
        let settled = settle(settings, &before, false);
        assert_eq!(lines(&settled.carried), "", "{settings}");
        let now = settled.weakened.first().map(|it| it.now.as_str());
        assert_eq!(now, weakened_to, "{settings}");
    }
    let stock = settle("log.retention.hours=168", &before, false);
    assert_eq!(lines(&stock.carried), "log.retention.ms=-1");
}

#[test]
fn a_carried_value_is_declared_again_and_reported_while_it_is_in_force() {
    let line = "log.retention.ms=-1";
    let config = node("log.retention.hours=168");
    let copy = config.clone();
    config
        .values
        .carry(settle("", &[Some(line)], false).carried);
    assert_eq!(declare(&copy, None), declare(&node(line), None));

    let mut layers = Layers::of_static(&copy.values);
    let [found] = &carried(&layers).collect::<Vec<_>>()[..] else {
        panic!("one value is carried");
    };
    let message = found.message(copy.node_id);
    assert!(message.contains("hours=168 does not count"), "{message}");
    assert!(message.contains("0.1.8 would use the default, and delete"));
    let dynamic = Overrides::from([("log.retention.ms".to_owned(), "5".to_owned())]);
    layers.cluster = Some(&dynamic);
    assert_eq!(carried(&layers).count(), 0);

    let mut next = copy.clone();
    next.values.begin_start();
    assert_eq!(declare(&next, None), declare(&node(""), None));
}

/// N5.
#[test]
fn a_node_loses_its_authorizer_only_by_the_value_off() {
    use MissingAuthorizer::{HadOne, OthersHaveOne};
    const ON: Option<&str> = Some("authorizer.class.name=on");
    const OFF: Option<&str> = Some("authorizer.class.name=off");
    const NONE: Option<&str> = Some("");
    let table: [(&str, &[Option<&str>], bool, _); 10] = [
        ("", &[ON], false, Err(HadOne)),
        ("authorizer.class.name=", &[ON], false, Err(HadOne)),
        ("", &[ON, NONE], true, Err(HadOne)),
        ("", &[None, ON, ON], true, Err(OthersHaveOne)),
        ("", &[NONE, ON, ON], true, Ok(())),
        ("authorizer.class.name=off", &[ON, ON], true, Ok(())),
        ("", &[OFF, ON, ON], false, Ok(())),
        ("", &[NONE, ON, ON], false, Ok(())),
        ("", &[None, ON, NONE], true, Ok(())),
        ("", &[None], true, Ok(())),
    ];
    for (settings, brokers, has_new_disk, expected) in table {
        let config = node(settings);
        assert!(config.security.authorizer.is_none());
        let start = Start {
            config: &config,
            image: &declared(brokers),
            has_new_disk,
        };
        assert_eq!(start.check_authorizer(), expected, "{settings} {brokers:?}");
    }
}
