//! Invariant H3: what each kind of move does about brokers whose settings differ.

use ottla_config::Overrides;

use super::racks::{brokers, outcome, placed};
use super::*;

const USUAL: &str = "log.retention.ms=-1 log.retention.bytes=-1 log.cleanup.policy=delete \
    log.cleaner.delete.retention.ms=9 log.cleaner.min.compaction.lag.ms=9 message.max.bytes=9 \
    remote.log.storage.system.enable=true";
const WEEK: &str = "log.retention.ms=7";
const NO_STORE: &str = "remote.log.storage.system.enable=false";
const SMALL: &str = "message.max.bytes=1";
const TIERED: &str = "remote.storage.enable=true";

fn parse(settings: &str) -> Overrides {
    let pairs = settings.split(' ').filter_map(|it| it.split_once('='));
    pairs
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

/// The brokers of `words`, of which those with the digits `odd` have these other `settings`.
fn cluster(words: &str, odd: &str, settings: &str) -> BTreeMap<BrokerId, Place> {
    let mut places = brokers(words);
    for (id, place) in &mut places {
        place.terms = match settings {
            _ if !odd.contains(&id.to_string()) => Terms::new(&parse(USUAL), false),
            "undeclared" => Terms::new(&Overrides::new(), true),
            "unknown" => Terms::default(),
            _ => Terms::new(&parse(&format!("{USUAL} {settings}")), false),
        };
    }
    places
}

fn of_topic(places: &BTreeMap<BrokerId, Place>, digits: &str, own: &str) -> Movable {
    Movable {
        needs: Arc::new(Needs::new(&parse(own))),
        ..placed(places, digits)
    }
}

#[test]
fn balancing_fills_no_broker_with_a_flaw_for_the_topic_and_names_the_setting() {
    let compacted = "cleanup.policy=compact";
    // The settings of the empty broker 2 and of the topic, and the setting that keeps 2 empty.
    for (settings, own, blocking) in [
        (WEEK, "", Some("log.retention.ms")),
        (WEEK, "retention.ms=1", None),
        (WEEK, compacted, None),
        (
            WEEK,
            "cleanup.policy=compact,delete",
            Some("log.retention.ms"),
        ),
        ("log.retention.bytes=7", "", Some("log.retention.bytes")),
        ("log.cleanup.policy=compact", "", Some("log.cleanup.policy")),
        ("log.cleanup.policy=compact", "cleanup.policy=delete", None),
        ("log.cleanup.policy= log.retention.ms=7", "", None),
        ("log.cleaner.delete.retention.ms=1", "", None),
        ("log.cleaner.delete.retention.ms=10", compacted, None),
        (
            "log.cleaner.delete.retention.ms=1",
            compacted,
            Some("log.cleaner.delete.retention.ms"),
        ),
        (
            "log.cleaner.min.compaction.lag.ms=1",
            compacted,
            Some("log.cleaner.min.compaction.lag.ms"),
        ),
        (NO_STORE, "", None),
        (NO_STORE, TIERED, Some("remote.storage.url")),
        (SMALL, "", Some("message.max.bytes")),
        (SMALL, "max.message.bytes=5", None),
        ("message.max.bytes=10", "", None),
        ("undeclared", "", Some("")),
        ("unknown", TIERED, None),
    ] {
        let places = cluster("- -", "2", settings);
        let partitions = vec![of_topic(&places, "1", own); 2];
        let moves = draft(&places, &partitions, Extent::Even, usize::MAX).moves;
        assert_eq!(moves.is_empty(), blocking.is_some(), "{settings} {own}");
        let flaws = flaws_against_balancing(&places, &partitions);
        let named = flaws
            .iter()
            .map(|(id, flaw)| (id.get(), flaw.setting().unwrap_or_default()));
        assert!(named.eq(blocking.map(|it| (2, it))), "{settings} {own}");
    }
}

#[test]
fn balancing_compares_with_the_broker_that_gives_and_fills_no_drained_or_rackless_one() {
    for (words, odd, before, expected) in [
        ("- - -", "23", "12 12", "12 13"),
        ("a b c -", "", "123 123 123 123", "123 123 123 123"),
        ("a b - -", "", "123 123", "123 124"),
        ("- -~", "", "1 1", "1 1"),
        ("-~ -", "", "1 1", "1 1"),
    ] {
        let places = cluster(words, odd, WEEK);
        let partitions: Vec<_> = before.split(' ').map(|it| placed(&places, it)).collect();
        let draft = draft(&places, &partitions, Extent::EvenLoad, usize::MAX);
        let sorted = outcome(&partitions, &draft);
        let mut sorted: Vec<String> = sorted
            .split(' ')
            .map(|it| it.chars().collect::<BTreeSet<_>>().into_iter().collect())
            .collect();
        sorted.sort_unstable();
        assert_eq!(sorted.join(" "), expected, "{words}");
    }
    let places = cluster("a b c -", "", "");
    let flaws = flaws_against_balancing(&places, &vec![placed(&places, "123"); 4]);
    assert_eq!(flaws, [(ids(&[4])[0], Flaw::NoRack)]);
}

#[test]
fn healing_waits_if_the_new_replicas_together_would_lose_records() {
    for (words, odd, settings, own, expected) in [
        ("- - -! -", "4", WEEK, "", "124"),
        ("- - -! - -", "4", WEEK, "", "125"),
        ("- - -! -", "124", WEEK, "", "123:log.retention.ms-of-4"),
        ("- - -! - -", "124", WEEK, "", "125"),
        ("- - -! -", "1234", WEEK, "", "124"),
        ("- -! -! - -", "145", WEEK, "", "143:log.retention.ms-of-5"),
        (
            "- - -! -",
            "4",
            NO_STORE,
            TIERED,
            "123:remote.storage.url-of-4",
        ),
        ("- - -! -", "4", SMALL, "", "124"),
        ("- - -! - -", "4", SMALL, "", "125"),
        ("- - -! -", "4", "undeclared", "", "123:-of-4"),
        ("- - -! -~", "", "", "", "123:brokers"),
    ] {
        let places = cluster(words, odd, settings);
        let mut partitions = [of_topic(&places, "123", own)];
        partitions[0].unusable = partitions[0].out_of_sync.clone();
        let draft = heal(&places, &partitions, at_most(8));
        assert_eq!(
            outcome(&partitions, &draft),
            expected,
            "{words} {odd} {settings}"
        );
    }
}

#[test]
fn a_needed_move_prefers_brokers_without_a_flaw_and_otherwise_takes_any() {
    for (words, odd, settings, own, factor, expected) in [
        ("- - -< - -", "4", WEEK, "", 3, "125"),
        ("- - -< -", "124", WEEK, "", 3, "124"),
        ("a b c< c a", "4", WEEK, "", 3, "124"),
        ("a b c< c a", "124", WEEK, "", 3, "125"),
        ("a b c< c a", "4", NO_STORE, TIERED, 3, "125"),
        ("- - -< - -", "4", SMALL, "", 3, "125"),
        ("- - -< -~ -", "", "", "", 3, "125"),
        ("- - -< -~", "", "", "", 3, "124"),
        ("- - -", "12", WEEK, "", 2, "13"),
    ] {
        let places = cluster(words, odd, settings);
        let partitions = [Movable {
            factor,
            ..of_topic(&places, "123", own)
        }];
        let draft = draft(&places, &partitions, Extent::Needed, usize::MAX);
        assert_eq!(
            outcome(&partitions, &draft),
            expected,
            "{words} {odd} {settings}"
        );
    }
}

#[test]
fn another_target_is_compared_with_the_replicas_before_the_move() {
    // Broker 4 was to replace 3, and has died.
    for (odd, expected) in [("1235", "125"), ("1245", "124:log.retention.ms-of-5")] {
        let places = cluster("- - -! -! -", odd, WEEK);
        let partitions = [Movable {
            origin: Some(ids(&[1, 2, 3])),
            unusable: ids(&[3, 4]),
            ..placed(&places, "124")
        }];
        let draft = heal(&places, &partitions, at_most(8));
        assert_eq!(outcome(&partitions, &draft), expected, "{odd}");
    }
}

/// Regression: the target of a decommission died, and the next one deleted the records.
#[test]
fn a_stuck_move_gets_no_other_target_that_loses_records() {
    for (odd, expected) in [("3", "2:log.retention.ms-of-3"), ("2", "3")] {
        let places = cluster("-< -! -", odd, WEEK);
        let partitions = [Movable {
            origin: Some(ids(&[1])),
            unusable: ids(&[2]),
            ..placed(&places, "2")
        }];
        let draft = draft(&places, &partitions, Extent::Needed, usize::MAX);
        assert_eq!(outcome(&partitions, &draft), expected, "{odd}");
    }
}

/// A command shows this move with its flaw, and the controller does not start it.
#[test]
fn a_needed_move_that_loses_records_is_drafted_and_can_be_held_back() {
    let places = cluster("-< - -", "23", WEEK);
    let partitions = [Movable {
        origin: Some(ids(&[1, 2])),
        ..placed(&places, "13")
    }];
    let mut draft = draft(&places, &partitions, Extent::Needed, usize::MAX);
    assert_eq!(outcome(&partitions, &draft), "23");
    draft.hold_back_losses(&places, &partitions);
    assert_eq!(outcome(&partitions, &draft), "13:log.retention.ms-of-3");
}
