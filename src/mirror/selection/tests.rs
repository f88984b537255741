//! Tests which topics and groups each option of a mirror selects.

use super::*;

/// The options for these flags, each of which is one word such as `--topic=orders`.
pub(crate) fn options(flags: &str) -> MirrorOptions {
    let values = |flag: &str| {
        let given = flags.split(' ').filter_map(|it| it.strip_prefix(flag));
        given.map(str::to_owned).collect()
    };
    MirrorOptions {
        source: vec!["east:9092".to_owned()],
        topics: values("--topic="),
        patterns: values("--pattern="),
        exclude: values("--exclude="),
        groups: values("--group="),
        copy_groups: !flags.contains("--no-groups"),
        copy_acls: !flags.contains("--no-acls"),
        copy_quotas: !flags.contains("--no-quotas"),
        throttle: None,
        replication_factor: None,
        sync_interval_ms: 10_000,
        allow_missed_deletes: false,
    }
}

fn selection(flags: &str) -> Selection {
    Selection::of(&options(flags)).unwrap()
}

/// The names that pass the test, with spaces between them.
fn passing(names: &str, test: impl Fn(&str) -> bool) -> String {
    let passed: Vec<_> = names.split(' ').filter(|it| test(it)).collect();
    passed.join(" ")
}

const TOPICS: &str = "orders orders.old pay _schemas __beat __consumer_offsets __transaction_state";

#[test]
fn the_options_select_topics_by_their_whole_names() {
    for (flags, selected, overlooked) in [
        ("", "orders orders.old pay _schemas", "__beat"),
        ("--topic=orders --topic=__beat", "orders __beat", ""),
        ("--pattern=ord", "", ""),
        ("--pattern=ord.* --topic=pay", "orders orders.old pay", ""),
        ("--pattern=.*", "orders orders.old pay _schemas __beat", ""),
        ("--exclude=orders", "orders.old pay _schemas", "__beat"),
        ("--exclude=_.*", "orders orders.old pay", ""),
    ] {
        let selection = selection(flags);
        assert_eq!(
            passing(TOPICS, |it| selection.has_topic(it)),
            selected,
            "{flags}"
        );
        assert_eq!(
            passing(TOPICS, |it| selection.overlooks(it)),
            overlooked,
            "{flags}"
        );
    }
}

#[test]
fn a_standby_selects_all_but_the_topics_of_the_coordinators() {
    let all = Selection::everything();
    assert_eq!(
        passing(TOPICS, |it| all.has_topic(it)),
        "orders orders.old pay _schemas __beat"
    );
    assert_eq!(passing(TOPICS, |it| all.overlooks(it)), "");
    assert!(all.has_group("billing"));
}

#[test]
fn the_options_select_groups_by_their_whole_names() {
    for (flags, selected) in [
        ("", "bill billing"),
        ("--group=bill", "bill"),
        ("--group=.*g", "billing"),
    ] {
        let selection = selection(flags);
        assert_eq!(
            passing("bill billing", |it| selection.has_group(it)),
            selected,
            "{flags}"
        );
    }
}

#[test]
fn a_prefix_is_selected_only_if_every_name_with_it_is() {
    for (flags, selected) in [
        ("", "o ord pay"),
        ("--topic=ord", ""),
        ("--pattern=or.*", "ord"),
        ("--pattern=ord[a-z]*", ""),
        ("--pattern=ord.", ""),
        ("--exclude=orders", "pay"),
        ("--exclude=p.*", "o ord"),
        ("--exclude=px?ay", "o ord"),
        ("--exclude=x|pay", ""),
        ("--exclude=.*-old", ""),
    ] {
        let selection = selection(flags);
        let has_all = |it: &str| selection.has_prefix(it) && !selection.may_exclude_prefix(it);
        assert_eq!(passing("o ord pay", has_all), selected, "{flags}");
    }
}

#[test]
fn options_that_cannot_work_are_refused() {
    let with = |change: fn(&mut MirrorOptions)| {
        let mut options = options("");
        change(&mut options);
        options
    };
    for (options, reason) in [
        (options("--topic=__consumer_offsets"), "coordinators"),
        (
            options("--topic=pay --exclude=p.*"),
            "both named and excluded",
        ),
        (options("--pattern=(a"), "not a regular expression"),
        (options(&"--group=g ".repeat(101)), "at most 100"),
        (with(|it| it.source.clear()), "address"),
        (with(|it| it.sync_interval_ms = 999), "sync interval"),
        (with(|it| it.throttle = Some(0)), "throttle"),
        (
            with(|it| it.replication_factor = Some(0)),
            "replication factor",
        ),
    ] {
        let error = Selection::of(&options).err().unwrap().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn an_option_that_leaves_something_out_is_an_obstacle_to_a_standby() {
    for flags in ["", "--pattern=.*", "--topic=a --pattern=.* --group=.*"] {
        assert_eq!(obstacle_to_standby(&options(flags)), None, "{flags}");
    }
    for (flags, causes, cures) in [
        ("--topic=a", "--topic or --pattern", "--all-topics"),
        ("--pattern=a.*", "--topic or --pattern", "--all-topics"),
        ("--pattern=.* --exclude=a", "--exclude", "--no-exclude"),
        ("--group=g", "--group", "--all-groups"),
        ("--group=g --no-groups", "--no-groups", "--all-groups"),
        (
            "--no-acls --no-quotas",
            "--no-acls, --no-quotas",
            "--acls --quotas",
        ),
    ] {
        let obstacle = obstacle_to_standby(&options(flags)).unwrap();
        let expected = format!("because of {causes}: first run `ottla mirror alter` with {cures}");
        assert!(obstacle.ends_with(&expected), "{obstacle}");
    }
}
