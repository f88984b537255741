//! Tests which overrides a copy gets.

use ottla_config::{Sources, StaticConfig};
use ottla_metadata::mirror::SourceTopic;
use ottla_metadata::record::{FEATURE, Record};

use super::*;

const STORE: &str = "remote.storage.url=file:///store";

/// A local topic and its cluster. Settings are written as `key=value`, with spaces between them.
#[derive(Clone, Copy)]
struct Here {
    node: &'static str,
    /// The topic's overrides, if it exists.
    own: Option<&'static str>,
    changed: &'static str,
    is_standby: bool,
    level: Feature,
}

const NEW: Here = Here {
    node: "",
    own: None,
    changed: "",
    is_standby: false,
    level: Feature::Standby,
};

const fn existing(own: &'static str) -> Here {
    Here {
        own: Some(own),
        ..NEW
    }
}

fn pairs(text: &str) -> impl Iterator<Item = (String, String)> {
    let pairs = text
        .split_whitespace()
        .map(|it| it.split_once('=').unwrap());
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned()))
}

/// Parses a setting. `key~value` is inherited, `key=value` is an override, and `key=value/default`
/// is an override whose default the source reports.
fn setting(text: &str) -> Setting {
    let (key, rest) = text.split_once(['=', '~']).unwrap();
    let mut values = rest.split('/').map(str::to_owned);
    Setting {
        key: key.to_owned(),
        value: values.next().unwrap(),
        is_override: text.contains('='),
        overridden: values.next(),
    }
}

/// Checks the overrides that the controller would store, and the only note. An empty `note` means
/// that there is none.
#[track_caller]
fn check(here: Here, source: &str, expected: &str, note: &str) {
    let mut image = MetadataImage::default();
    let level = Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level: here.level.level(),
    };
    image.apply_records(&[level]).unwrap();
    let sources = Sources {
        flags: pairs(here.node).collect(),
        env: Vec::new(),
        file: None,
    };
    let fixed = StaticConfig::read(&sources).unwrap();
    let own: Option<Overrides> = here.own.map(|it| pairs(it).collect());
    let changed: Vec<_> = here.changed.split_whitespace().map(str::to_owned).collect();
    let target = Target {
        image: &image,
        defaults: &Layers::of_static(&fixed),
        own: own.clone(),
        changed: &changed,
        is_standby: here.is_standby,
    };
    let settings: Vec<_> = source.split_whitespace().map(setting).collect();
    let Choice { overrides, notes } = target.choose(&settings);
    let expected: Overrides = pairs(expected).collect();
    assert_eq!(overrides, expected, "{source}");
    assert_eq!(
        notes.len(),
        usize::from(!note.is_empty()),
        "{source}: {notes:?}"
    );
    assert!(notes.concat().contains(note), "{source}: {notes:?}");
    // A creation and a reversal store all settings, whereas a sync stores only some.
    if let Some(own) = own.filter(|_| changed.is_empty()) {
        let topic = SourceTopic {
            name: "t".to_owned(),
            partition_count: 1,
            leader_epoch: 0,
            settings: overrides.into_iter().collect(),
            first_state: None,
        };
        assert_eq!(
            topic.settings_over(&own, here.is_standby),
            expected,
            "{source}"
        );
    }
}

#[test]
fn overrides_follow_the_source_and_so_do_inherited_values_that_matter_and_differ() {
    for (here, source, expected) in [
        (NEW, "segment.ms=70000", "segment.ms=70000"),
        (NEW, "segment.ms~70000", ""),
        (NEW, "retention.ms~5000", "retention.ms=5000"),
        (NEW, "retention.ms~604800000", ""),
        (
            existing("segment.ms=70000"),
            "segment.ms=80000",
            "segment.ms=80000",
        ),
        (existing("segment.ms=70000"), "segment.ms~70000", ""),
        (existing("retention.ms=5000"), "retention.ms~604800000", ""),
        (NEW, "leader.replication.throttled.replicas=0:1", ""),
    ] {
        check(here, source, expected, "");
    }
}

#[test]
fn a_setting_that_cannot_apply_here_is_named() {
    check(NEW, "confluent.tier.enable=true", "", "does not support");
    check(NEW, "retention.ms=soon", "", "does not support");
    let old = Here {
        level: Feature::Failover,
        ..NEW
    };
    check(old, "schema.registry.managed=true", "", "feature level");
}

#[test]
fn local_settings_are_copied_once_and_again_if_the_active_cluster_has_changed_them() {
    let protected = existing("delete.protection=true");
    let changed = Here {
        changed: "delete.protection",
        ..protected
    };
    for (here, source, expected, note) in [
        (NEW, "delete.protection=true", "delete.protection=true", ""),
        (
            existing(""),
            "delete.protection=true",
            "",
            "keeps its own value",
        ),
        (existing(""), "delete.protection=false", "", ""),
        (
            protected,
            "delete.protection~false",
            "delete.protection=true",
            "",
        ),
        (
            changed,
            "delete.protection~false",
            "delete.protection=false",
            "",
        ),
    ] {
        check(here, source, expected, note);
    }
}

#[test]
fn on_a_standby_the_protection_follows_the_source_and_replication_stays_local() {
    let standby = |own| Here {
        is_standby: true,
        ..existing(own)
    };
    let changed = Here {
        changed: "delete.protection",
        ..standby("delete.protection=true")
    };
    for (here, source, expected, note) in [
        (
            standby(""),
            "delete.protection=true",
            "delete.protection=true",
            "",
        ),
        (
            standby("delete.protection=true"),
            "delete.protection~false",
            "",
            "",
        ),
        (changed, "delete.protection~false", "", ""),
        (
            standby("min.insync.replicas=1"),
            "min.insync.replicas=2",
            "min.insync.replicas=1",
            "keeps its own value",
        ),
    ] {
        check(here, source, expected, note);
    }
}

/// The other cluster's copy has an override that only reproduces this cluster's default. The
/// reversal must not copy it back.
#[test]
fn a_drill_does_not_pin_a_default() {
    let east = |own| Here {
        node: "log.retention.ms=5000 log.roll.ms=70000",
        own,
        ..NEW
    };
    for (own, source, expected) in [
        (Some(""), "retention.ms=5000/9000", ""),
        // Each of these may be an operator's choice.
        (Some(""), "retention.ms=5000/5000", "retention.ms=5000"),
        (Some(""), "retention.ms=5000", "retention.ms=5000"),
        (Some(""), "retention.ms=7000/9000", "retention.ms=7000"),
        (
            Some("retention.ms=5000"),
            "retention.ms=5000/9000",
            "retention.ms=5000",
        ),
        (None, "retention.ms=5000/9000", "retention.ms=5000"),
        // No mirror would set this override again, so it has to be copied. Otherwise the next
        // reversal would remove it at the source.
        (Some(""), "segment.ms=70000/80000", "segment.ms=70000"),
    ] {
        check(east(own), source, expected, "");
    }
}

#[test]
fn the_default_of_the_source_is_converted_to_the_unit_of_the_topic() {
    for (synonym, value, expected) in [
        ("log.retention.ms", "5", Some("5")),
        ("log.retention.hours", "2", Some("7200000")),
        ("log.retention.minutes", "-3", Some("-1")),
        ("log.retention.weeks", "1", None),
    ] {
        assert_eq!(
            in_topic_unit("retention.ms", synonym, value).as_deref(),
            expected,
            "{synonym}"
        );
    }
}

#[test]
fn tiering_starts_with_the_source_if_this_cluster_has_a_store_and_never_stops_with_it() {
    const TIERED: &str = "remote.storage.enable=true local.retention.ms=5000";
    let with_store = |own| Here {
        node: STORE,
        own,
        ..NEW
    };
    let old = Here {
        level: Feature::Mirrors,
        ..with_store(None)
    };
    for (here, source, expected, note) in [
        (NEW, TIERED, "", "remote.storage.url"),
        (old, TIERED, "", "feature level 16"),
        (with_store(None), TIERED, TIERED, ""),
        (with_store(Some("")), TIERED, TIERED, ""),
        (
            with_store(Some(TIERED)),
            "remote.storage.enable=false remote.log.delete.on.disable=true",
            TIERED,
            "",
        ),
        (
            with_store(Some(TIERED)),
            "remote.storage.enable=true local.retention.ms=6000",
            TIERED,
            "keeps its own value",
        ),
        (
            with_store(Some(TIERED)),
            "retention.ms=4000",
            "remote.storage.enable=true local.retention.ms=-2 retention.ms=4000",
            "",
        ),
    ] {
        check(here, source, expected, note);
    }
}
