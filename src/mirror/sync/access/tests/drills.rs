//! Tests how reversals affect ACLs. A drill is a switch to the other cluster and back.

use super::*;

const TOPICS: &str = "orders pay pay-old";

/// `east` has these ACLs, and `west` mirrors it and has a topic of its own.
fn sites(rights: &str) -> (Cluster, Cluster) {
    let east = Cluster::with(TOPICS, rights);
    let mut west = Cluster::with("probe", "");
    west.follow(&east, "");
    (east, west)
}

/// A topic that has no literal copy of a wildcard must not count as a revocation, and the literal
/// copies of a Deny must not be copied back.
#[test]
fn a_drill_leaves_the_acls_of_the_active_cluster_as_they_were() {
    for rights in [
        "Allow bob Read *",
        "Allow bob Read *, Allow bob Read pay",
        "Allow bob Read *, Allow bob Read p*, Allow bob Read pay*",
        "Allow bob Read pay*, Deny bob Read *",
        "Allow * All *, Deny * Write p*, Deny * Write p* 10.0.9.0/24, Deny eve Read pr*",
        "Allow boss Alter cluster, Allow boss Describe cluster, Allow bob Read group:*",
    ] {
        for flags in ["", "--exclude=pay-old", "--pattern=pay.*"] {
            for local in ["", "probe"] {
                let mut east = Cluster::with(TOPICS, rights);
                let mut west = Cluster::with(local, "");
                west.follow(&east, flags);
                for drill in 0..2 {
                    west.take_over(&mut east, flags);
                    west.create_topic(&format!("pay-{drill}"));
                    east.take_over(&mut west, flags);
                    east.assert_acls(rights);
                }
            }
        }
    }
}

#[test]
fn a_narrowed_deny_of_write_still_follows_the_source_after_a_drill() {
    let (mut east, mut west) = sites("Deny * Write p*");
    west.take_over(&mut east, "");
    east.take_over(&mut west, "");
    east.remove("Deny * Write p*");
    west.sync(&east);
    west.assert_acls("");
}

#[test]
fn the_revocation_of_a_narrowed_wildcard_arrives_before_and_after_the_reversal() {
    for is_before in [true, false] {
        let (mut east, mut west) = sites("Allow bob Read *, Allow eve Read *");
        east.create_topic("unseen");
        west.promote();
        if !is_before {
            east.reverse(&west, "");
        }
        west.remove("Allow eve Read pay");
        if is_before {
            east.reverse(&west, "");
        }
        east.sync(&west);
        east.assert_acls("Allow bob Read *, Allow eve Read orders, Allow eve Read pay-old, Allow eve Read unseen");
        east.assert_note("only for single topics");
    }
}

#[test]
fn replacing_literal_acls_by_a_prefix_revokes_nothing_until_the_prefix_goes() {
    let (mut east, mut west) = sites("Allow bob Read *");
    west.take_over(&mut east, "");
    west.add("Allow bob Read pay*");
    west.remove("Allow bob Read pay, Allow bob Read pay-old");
    east.sync(&west);
    east.assert_acls("Allow bob Read *");
    west.remove("Allow bob Read pay*");
    east.sync(&west);
    east.assert_acls("Allow bob Read orders");
}

#[test]
fn a_reversal_removes_what_the_source_has_removed_and_names_what_never_arrived() {
    let (mut east, mut west) =
        sites("Allow ann Read pay, Allow bob Read pay*, Allow eve Read group:g");
    west.promote();
    east.add("Allow unseen Read pay");
    west.remove("Allow bob Read pay*, Allow eve Read group:g");
    west.add("Allow new Read orders");
    let notes = east.reverse(&west, "");
    east.assert_acls("Allow ann Read pay, Allow unseen Read pay, Allow new Read orders");
    assert!(
        notes.contains("User:unseen") && notes.lines().count() == 1,
        "{notes}"
    );
}

#[test]
fn a_reversal_does_not_split_a_deny_and_does_not_narrow_what_it_took_over() {
    let (mut east, mut west) = sites("Allow eve Read pay*, Deny eve Read p*");
    west.promote();
    west.remove("Deny eve Read pay");
    east.create_topic("payroll");
    east.reverse(&west, "");
    east.assert_acls("Allow eve Read pay*, Deny eve Read p*");
    east.assert_note("stays because this cluster already had it");
}

#[test]
fn a_wildcard_that_the_mirror_has_narrowed_after_a_partial_promotion_is_not_revoked() {
    for (revoked, expected) in [
        ("", "Allow bob Read *"),
        ("Allow bob Read pay", "Allow bob Read orders"),
    ] {
        let mut east = Cluster::with("orders pay", "Allow bob Read *");
        let mut west = Cluster::default();
        west.follow(&east, "");
        west.promote_topic("pay");
        west.create_topic("probe");
        west.sync(&east);
        west.promote();
        west.remove(revoked);
        east.reverse(&west, "");
        east.assert_acls(expected);
    }
}

/// A reversal made by release 0.1.2 took over no ACLs. Unless the sync takes them over, all ACLs of
/// the copy count as local forever.
#[test]
fn a_reversed_mirror_takes_over_what_both_clusters_have_and_names_the_rest() {
    const SHARED: &str =
        "Allow ann Read *, Allow bob Read group:g, Allow kept Read pay, Allow kept Read own";
    let mut west = Cluster::with("pay own", SHARED);
    west.add("Allow revoked Read group:g");
    west.begin("--exclude=own", true);
    west.followed.insert("pay".to_owned());
    west.sync(&Cluster::with("pay", SHARED));
    west.add("Allow kept Read pay");
    west.sync(&Cluster::with("pay", SHARED));
    west.sync(&Cluster::with("pay", ""));
    west.assert_acls("Allow kept Read pay, Allow kept Read own, Allow revoked Read group:g");
    let differences = &west.status.differences;
    assert_eq!(differences.len(), 2, "{differences:?}");
    assert!(differences[0].contains("User:kept") && differences[1].contains("User:revoked"));
}
