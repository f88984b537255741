//! X5 for ACLs whose principal is a group. Only a token shows who is in it.

use ottla_metadata::record::Resource;

use super::*;

const TOPICS: &str = "orders pay";

impl Cluster {
    fn read_groups_from(&mut self, claim: &str) {
        self.apply(&[Record::Config {
            resource: Resource::Cluster,
            key: acl_groups::CLAIM.to_owned(),
            value: Some(claim.to_owned()),
        }]);
    }

    #[track_caller]
    fn has_exactly(&self, rights: &str) {
        let found: BTreeSet<_> = self.image.acls().iter().cloned().collect();
        assert_eq!(found, acls(rights).collect(), "{:?}", self.status.notes);
    }
}

/// The Deny was dropped as too wide, because it names another principal than the Allow.
#[test]
fn a_deny_comes_with_each_allow_that_may_be_for_the_same_user() {
    for (allow, deny) in [
        ("bob", "@temps"),
        ("@ops", "bob"),
        ("@ops", "@temps"),
        ("Kim@corp", "kim@corp"),
    ] {
        let mut source = Cluster::with(
            TOPICS,
            &format!("Allow {allow} Read future,Deny {deny} Read *"),
        );
        source.read_groups_from("groups");
        let mut copy = Cluster::with("own", "");
        copy.read_groups_from("groups");
        copy.follow(&source, "");
        copy.has_exactly(&format!(
            "Allow {allow} Read future,Deny {deny} Read future,Deny {deny} Read orders,Deny {deny} Read pay"
        ));
    }
}

#[test]
fn without_the_sources_groups_an_allow_that_a_groups_deny_limits_is_withheld() {
    for (deny, allow, copied) in [
        ("Read pay", "Allow * Read pay", ""),
        ("All pay", "Allow bob Write pay", ""),
        ("Describe pay", "Allow bob Read pay", ""),
        ("Read pay", "Allow * Read *", "Allow * Read orders,"),
        ("Read pay", "Allow bob Write pay", "Allow bob Write pay,"),
        (
            "Read pay",
            "Allow bob Read orders",
            "Allow bob Read orders,",
        ),
        ("Read group:g", "Allow bob Read group:*", ""),
    ] {
        let deny = format!("Deny @temps {deny}");
        let all = format!("{allow},{deny}");
        let mut source = Cluster::with(TOPICS, &all);
        let mut copy = Cluster::default();
        copy.follow(&source, "");
        // The Deny stops nobody at the source either, as in Apache Kafka.
        copy.has_exactly(&all);

        source.read_groups_from("groups");
        for own_claim in ["", "roles"] {
            copy.read_groups_from(own_claim);
            copy.sync(&source);
            copy.has_exactly(&format!("{copied}{deny}"));
            let is_noted = copy.status.notes.concat().contains("acl.groups.claim");
            assert_eq!(is_noted, !copied.starts_with(allow), "{all}");
        }
        copy.read_groups_from("groups");
        copy.sync(&source);
        copy.has_exactly(&all);
    }
}

#[test]
fn a_groups_deny_stays_while_it_may_limit_a_moved_application() {
    let deny = "Deny @temps Read group:*";
    let mut source = Cluster::with(
        TOPICS,
        &format!("Allow bob Read pay,Allow bob Read group:*,{deny}"),
    );
    let mut copy = Cluster::default();
    copy.follow(&source, "");
    copy.promote_topic("pay");
    source.remove(deny);
    copy.sync(&source);
    assert!(copy.image.acls().contains(&acl(deny)));
}
