//! Tests the rules for copying ACLs that docs/mirror.md lists.

use super::*;

const TOPICS: &str = "orders pay pay-old";
const TOO_WIDE: &str = "is not copied, because it reaches beyond";
const NARROWED: &str = "is copied only for the mirrored topics";
const FENCE: &str = "looks like a fence";
const LASTING: &str = "applies here too";

/// A cluster with the topics `local` that mirrors a source with these ACLs.
fn mirror_of(rights: &str, flags: &str, local: &str) -> Cluster {
    let mut copy = Cluster::with(local, "");
    copy.follow(&Cluster::with(TOPICS, rights), flags);
    copy
}

#[test]
fn an_acl_on_a_group_a_transactional_id_or_a_selected_topic_is_copied() {
    for (right, flags, local, is_copied, note) in [
        ("Allow bob Read group:*", "--topic=pay", "own", true, ""),
        (
            "Allow bob Write txn:teller-*",
            "--topic=pay",
            "own",
            true,
            "",
        ),
        ("Allow bob Read pay", "--topic=pay", "own", true, ""),
        ("Allow bob Read future", "", "own", true, ""),
        ("Allow bob Read orders", "--topic=pay", "", false, ""),
        (
            "Allow bob Read pay",
            "--exclude=pay",
            "pay",
            false,
            TOO_WIDE,
        ),
        ("Allow bob Read own", "", "own", false, TOO_WIDE),
        ("Allow bob Read __consumer_offsets", "", "", true, ""),
        ("Allow bob Read __consumer_offsets", "", "own", false, ""),
        ("Allow bob Read @subject:pay*", "", "own", true, ""),
        (
            "Allow bob Read @subject:pay*",
            "",
            "_schemas",
            false,
            TOO_WIDE,
        ),
    ] {
        let copy = mirror_of(right, flags, local);
        copy.assert_acls(if is_copied { right } else { "" });
        copy.assert_note(note);
    }
}

#[test]
fn x5_a_wildcard_or_a_prefix_is_narrowed_unless_all_its_topics_are_mirrored() {
    const PAY: &str = "Allow bob Read pay, Allow bob Read pay-old";
    const ALL: &str = "Allow bob Read orders, Allow bob Read pay, Allow bob Read pay-old";
    for (right, flags, local, expected, note) in [
        ("Allow bob Read *", "", "", "Allow bob Read *", ""),
        (
            "Allow bob Read *",
            "--pattern=.*",
            "",
            "Allow bob Read *",
            "",
        ),
        ("Allow bob Read *", "", "own", ALL, NARROWED),
        ("Allow bob Read *", "--pattern=pay.*", "", PAY, NARROWED),
        ("Allow bob Read *", "--exclude=orders", "", PAY, NARROWED),
        (
            "Allow bob Read pay*",
            "--pattern=pay.*",
            "own",
            "Allow bob Read pay*",
            "",
        ),
        (
            "Allow bob Read pay*",
            "--exclude=orders",
            "",
            "Allow bob Read pay*",
            "",
        ),
        ("Allow bob Read pay*", "", "payroll", PAY, NARROWED),
        ("Allow bob Read pay*", "--topic=orders", "", "", TOO_WIDE),
    ] {
        let copy = mirror_of(right, flags, local);
        copy.assert_acls(expected);
        copy.assert_note(note);
    }
}

#[test]
fn x5_an_acl_on_the_cluster_needs_a_mirror_of_all_the_topics_that_it_reaches() {
    for (right, flags, local, is_copied) in [
        ("Allow bob Alter cluster", "", "", true),
        ("Allow bob Alter cluster", "", "own", false),
        ("Allow bob Create cluster", "--exclude=pay", "", false),
        ("Allow bob Describe cluster", "--exclude=pay", "own", true),
        ("Deny bob Alter cluster", "--exclude=pay", "own", true),
        ("Allow bob Describe cluster", "--topic=pay", "", false),
    ] {
        let copy = mirror_of(right, flags, local);
        copy.assert_acls(if is_copied { right } else { "" });
        copy.assert_note(if is_copied { "" } else { TOO_WIDE });
    }
}

#[test]
fn x5_a_narrowed_deny_still_covers_all_that_a_copied_allow_grants() {
    for (rights, expected) in [
        (
            "Allow bob Read new*, Deny bob Read *",
            "Allow bob Read new*, Deny bob Read new*",
        ),
        (
            "Allow * Read new, Deny bob Read *",
            "Allow * Read new, Deny bob Read new",
        ),
        (
            "Allow bob Read new*, Deny * Read n*",
            "Allow bob Read new*, Deny * Read new*",
        ),
        (
            "Allow bob Read new*, Deny eve Read *",
            "Allow bob Read new*",
        ),
    ] {
        mirror_of(rights, "--pattern=new.*", "").assert_acls(expected);
    }
}

/// A Deny of Write for `User:*` is not always a fence: its host and its age matter too.
#[test]
fn only_a_new_deny_of_write_from_every_host_is_a_fence() {
    const RIGHT: &str = "Allow bob Write pay";
    for (denial, note_if_older, note_if_newer) in [
        ("Deny * Write *", LASTING, FENCE),
        ("Deny * Write pay", LASTING, FENCE),
        ("Deny * IdempotentWrite cluster", LASTING, FENCE),
        ("Deny eve Write pay", LASTING, FENCE),
        ("Deny bob Write orders", LASTING, FENCE),
        ("Deny bob Write *", LASTING, LASTING),
        ("Deny * All pay", LASTING, LASTING),
        ("Deny * Write pay* 10.0.9.0/24", "", ""),
        ("Deny eve Write pay 10.0.9.5", "", ""),
        ("Deny * Write @subject:pay-value", "", ""),
    ] {
        let both = format!("{RIGHT}, {denial}");
        let copy = mirror_of(&both, "", "");
        copy.assert_acls(&both);
        copy.assert_note(note_if_older);

        let mut copy = mirror_of(RIGHT, "", "");
        copy.sync(&Cluster::with(TOPICS, &both));
        copy.assert_acls(if note_if_newer == FENCE { RIGHT } else { &both });
        copy.assert_note(note_if_newer);
    }
}

#[test]
fn a_lasting_deny_of_write_keeps_its_literal_copies_and_does_not_let_a_fence_in() {
    let mut source = Cluster::with(TOPICS, "Deny * Write pay-*");
    let mut copy = Cluster::with("pay-own", "");
    copy.follow(&source, "");
    copy.assert_acls("Deny * Write pay-old");
    source.add("Deny * Write *");
    copy.sync(&source);
    copy.assert_acls("Deny * Write pay-old");
    source.remove("Deny * Write *, Deny * Write pay-*");
    copy.sync(&source);
    copy.assert_acls("");
}

#[test]
fn x5_a_new_local_topic_narrows_a_wildcard_but_only_reports_a_right_on_the_cluster() {
    let source = Cluster::with("pay", "Allow bob Read *, Allow boss Alter cluster");
    let mut copy = Cluster::default();
    copy.follow(&source, "");
    copy.create_topic("own");
    copy.sync(&source);
    copy.assert_acls("Allow bob Read pay, Allow boss Alter cluster");
    copy.assert_note("stays because this cluster already had it");
}

#[test]
fn a_mirror_removes_only_its_own_copies_and_lifts_no_deny_from_a_local_topic() {
    let source = Cluster::with(
        "pay",
        "Allow ann Read pay, Allow bob Read pay, Allow eve Read pay, Deny eve Read *",
    );
    let mut copy = Cluster::with("", "Allow ann Read pay");
    copy.follow(&source, "");
    copy.add("Allow bob Read pay");
    copy.create_topic("own");
    copy.sync(&Cluster::with("pay", ""));
    copy.assert_acls("Allow ann Read pay, Allow bob Read pay, Deny eve Read own");
    copy.assert_note("that the source does not grant");
    assert!(copy.status.differences.is_empty());
}

#[test]
fn x5_the_source_cannot_change_the_rights_of_a_moved_application() {
    let source = Cluster::with(
        "pay pay-old",
        "Allow bob Write pay*, Allow bob Read group:g, Deny * Read group:secret, Allow eve Read group:g",
    );
    let mut copy = Cluster::default();
    copy.follow(&source, "");
    copy.promote_topic("pay");
    copy.sync(&Cluster::with(
        "pay pay-old",
        "Allow ann Read *, Allow ann Write pay, Deny bob All pay*",
    ));
    copy.assert_acls(
        "Allow bob Write pay, Allow bob Read group:g, Deny * Read group:secret, Allow ann Read pay-old, Deny bob All pay-old",
    );
    copy.assert_note("its user has a promoted topic");
}
