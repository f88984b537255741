//! Tests how deleted topics are kept for a while, and are then either restored or purged.

use ottla_config::DELETED_TOPIC_RETENTION;
use ottla_metadata::mirror::{
    Mirror, MirrorChange, MirrorOptions, MirrorState, MirroredTopic, Phase, SourceSecret, Standing,
};
use ottla_metadata::record::DeferredMarker;
use ottla_metadata::{MetadataDelta, snapshot};
use ottla_storage::time::WallMillis;

use super::*;

const DAY_MS: i64 = 86_400_000;

/// Returns a cluster with the topic "t" on brokers 1 to 3, and the topic's id.
fn world_and_topic_id() -> (TestCluster, TopicId) {
    let settings = [("retention.ms", "5")];
    let world =
        TestCluster::with_brokers(self::settings(), 3).with_configured_topic(&[1, 2, 3], &settings);
    let id = world.topic("t").id();
    (world, id)
}

fn wall_time(millis: i64) -> WallMillis {
    WallMillis::from_millis(millis)
}

impl TestCluster {
    /// Runs a command, and checks that the resulting image survives a snapshot unchanged (invariant
    /// M1).
    fn run_and_check_snapshot_round_trip(&mut self, command: Command) -> Outcome {
        let outcome = self.run(command);
        let loaded = snapshot::decode(&snapshot::encode(&self.image).unwrap());
        assert_eq!(loaded.unwrap(), self.image);
        outcome
    }

    fn soft_delete_topic(&mut self, name: &str) -> Result<DeletedTopic, DeleteTopicError> {
        let topics = vec![TopicRef::Name(name.to_owned())];
        match self.run_and_check_snapshot_round_trip(Command::DeleteTopics(DeleteTopics {
            topics,
            now: wall_time(0),
        })) {
            Outcome::DeleteTopics(mut results) => results.remove(0),
            other => panic!("{other:?}"),
        }
    }

    fn alter_soft_deleted_topics(&mut self, change: AlterKeptTopics) -> Result<(), KeptTopicError> {
        match self.run_and_check_snapshot_round_trip(Command::AlterKeptTopics(change)) {
            Outcome::AlterKeptTopics(result) => result,
            other => panic!("{other:?}"),
        }
    }

    fn restore_topic(&mut self, id: TopicId, name: &str) -> Result<(), KeptTopicError> {
        let name = name.to_owned();
        self.alter_soft_deleted_topics(AlterKeptTopics::Restore { id, name })
    }

    fn try_set_feature_level(
        &mut self,
        level: i16,
        change: FeatureChange,
    ) -> Option<FeatureErrorKind> {
        let feature = FEATURE.to_owned();
        match self.run_and_check_snapshot_round_trip(Command::UpdateFeatures(UpdateFeatures {
            updates: vec![FeatureUpdate {
                feature,
                level,
                change,
            }],
            validate_only: false,
        })) {
            Outcome::UpdateFeatures(result) => result.err().map(|error| error.kind),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_deleted_topic_frees_its_name_and_is_restored_with_its_configs() {
    let (mut world, id) = world_and_topic_id();
    let before = world.image.clone();
    world.soft_delete_topic("t").unwrap();
    assert_eq!(world.image.topics().count(), 0);
    world.create_topic(new_topic("t")).unwrap();
    let taken = world.restore_topic(id, "t");
    assert!(matches!(taken, Err(KeptTopicError::Name(_))), "{taken:?}");
    let internal = world.restore_topic(id, "__consumer_offsets");
    assert!(matches!(internal, Err(KeptTopicError::Internal(_))));
    world.restore_topic(id, "old").unwrap();
    assert_eq!(world.topic("old").id(), id);
    assert_eq!(world.image.topic_overrides(id), before.topic_overrides(id));
    assert_eq!(
        world.restore_topic(id, "again"),
        Err(KeptTopicError::NotKept)
    );

    // A broker may see the deletion and the restore in one metadata update. The delta must then
    // show the topic as both deleted and created, so that the broker stops using the name "t".
    let delta = MetadataDelta::between(&before, &world.image);
    assert!(delta.topics_deleted.contains_key(&id) && delta.topics_created.contains_key(&id));
}

/// Invariant R4: a deleted topic keeps the ISR that it had at its deletion. A member of that ISR
/// that has restarted since then may have lost records, so restoring the topic must not simply make
/// it the leader.
#[test]
fn restoring_a_topic_does_not_elect_a_broker_that_restarted_since_the_deletion() {
    for (restarted, leader, compared) in [
        (&[][..], Some(1), &[][..]),
        (&[1][..], Some(2), &[1][..]),
        (&[1, 2, 3][..], None, &[1, 2, 3][..]),
    ] {
        let (mut world, id) = world_and_topic_id();
        world.soft_delete_topic("t").unwrap();
        for one in restarted {
            world.restart(*one, false);
        }
        world.restore_topic(id, "t").unwrap();
        let partition = world.partition("t", 0);
        assert_eq!(partition.leader.map(BrokerId::get), leader);
        assert_eq!(partition.last_known_elr, broker_ids(compared));
        assert!(partition.leader_epoch.get() > 0 && partition.unclean_epoch.is_none());
    }
}

/// A restored topic must get its previous leader. Records that were acknowledged with `acks=1` just
/// before the deletion may exist only there.
#[test]
fn a_restored_topic_gets_its_previous_leader() {
    let (mut world, id) = world_and_topic_id();
    world.change_broker(1, BrokerState::Fenced);
    world.change_broker(1, BrokerState::Unfenced);
    reassignments::set_isr(&mut world, &[1, 2, 3]);
    assert_eq!(world.partition("t", 0).leader, Some(broker(2)));
    world.soft_delete_topic("t").unwrap();
    world.restore_topic(id, "t").unwrap();
    assert_eq!(world.partition("t", 0).leader, Some(broker(2)));
}

/// Invariant C3: a topic can be deleted and restored under a new name, but an open transaction
/// still refers to it by the name that it wrote to. A lookup by a former name must therefore find
/// the topic.
#[test]
fn a_soft_deleted_topic_is_found_by_each_of_its_former_names() {
    let (mut world, id) = world_and_topic_id();
    for (old, new) in [("t", "u"), ("u", "v"), ("v", "t")] {
        world.soft_delete_topic(old).unwrap();
        world.restore_topic(id, new).unwrap();
    }
    world.soft_delete_topic("t").unwrap();
    let count =
        |world: &TestCluster, name: &str| world.image.deletions().named(&name.into()).count();
    assert_eq!(["t", "u", "v"].map(|name| count(&world, name)), [1, 1, 1]);
    world
        .alter_soft_deleted_topics(AlterKeptTopics::Purge(id, wall_time(1)))
        .unwrap();
    assert_eq!(["t", "u", "v"].map(|name| count(&world, name)), [1, 0, 0]);
}

#[test]
fn a_restore_drops_unregistered_replicas_and_fails_if_no_isr_member_remains() {
    for (left, expected) in [
        (&[1][..], Ok(broker_ids(&[2, 3]))),
        (&[1, 2][..], Err(KeptTopicError::NoReplica(0))),
    ] {
        let (mut world, id) = world_and_topic_id();
        world.change_broker(3, BrokerState::Fenced);
        world.soft_delete_topic("t").unwrap();
        for one in left {
            world.change_broker(*one, BrokerState::Unregistered);
        }
        let restored = world.restore_topic(id, "t");
        let replicas = restored.map(|()| world.partition("t", 0).replicas.clone());
        assert_eq!(replicas, expected);
    }
}

#[test]
fn the_purge_of_an_expired_deleted_topic_is_remembered_for_a_week() {
    let (mut world, id) = world_and_topic_id();
    world.soft_delete_topic("t").unwrap();
    for (now, is_kept, is_purged) in [
        (DAY_MS - 1, true, false),
        (30 * DAY_MS, false, true),
        (37 * DAY_MS - 1, false, true),
        (37 * DAY_MS, false, false),
    ] {
        world
            .alter_soft_deleted_topics(AlterKeptTopics::Expire(wall_time(now)))
            .unwrap();
        assert_eq!(world.image.deletions().kept(id).is_some(), is_kept);
        assert_eq!(world.image.topic_overrides(id).is_some(), is_kept);
        assert_eq!(world.image.is_purged(id), is_purged);
    }
    assert!(world.image.deletions().is_empty());
}

/// Regression: every purge of a deleted topic was remembered for a week, which bloated the metadata
/// of clusters with short-lived topics.
///
/// The test purges "old", `_schemas`, and then 1000 more topics. The first two are thus no longer
/// among the latest 1000 purges. "old" is forgotten, but `_schemas` is exempt from that limit.
#[test]
fn only_the_latest_thousand_purges_are_remembered_while_all_brokers_are_running() {
    const MINUTE_MS: i64 = 60_000;
    let mut world = TestCluster::with_brokers(settings(), 3);
    let mut purge = |names: Vec<String>, now: i64| {
        let created = world.create_topics(names.iter().map(|name| new_topic(name)).collect());
        let ids: Vec<_> = created.into_iter().map(|it| it.unwrap().id).collect();
        let topics = names.into_iter().map(TopicRef::Name).collect();
        world.run(Command::DeleteTopics(DeleteTopics {
            topics,
            now: wall_time(0),
        }));
        world.run(Command::AlterKeptTopics(AlterKeptTopics::Expire(
            wall_time(now),
        )));
        ids
    };
    let oldest = purge(vec!["old".to_owned(), "_schemas".to_owned()], DAY_MS);
    purge(
        (0..1000).map(|it| format!("t{it}")).collect(),
        DAY_MS + MINUTE_MS,
    );
    for (broker_state, now, remembered) in [
        (BrokerState::Unfenced, DAY_MS + 5 * MINUTE_MS - 1, 1002),
        (BrokerState::Fenced, 2 * DAY_MS, 1002),
        (BrokerState::Unfenced, 2 * DAY_MS, 1001),
        (BrokerState::Unfenced, 3 * DAY_MS, 1001),
    ] {
        let is_fenced = world.image.brokers().find(broker(3)).unwrap().is_fenced;
        if is_fenced != matches!(broker_state, BrokerState::Fenced) {
            world.change_broker(3, broker_state);
        }
        world
            .alter_soft_deleted_topics(AlterKeptTopics::Expire(wall_time(now)))
            .unwrap();
        assert_eq!(world.image.deletions().iter().count(), remembered);
    }
    assert!(!world.image.is_purged(oldest[0]));
    assert!(world.image.is_purged(oldest[1]));
}

/// Invariant C3: after a topic is deleted, the controller stores at most one transaction marker per
/// producer for it: that of the first transaction to end. The producer's later transactions began
/// after the deletion, so they can only have written to a new topic with the same name.
#[test]
fn a_soft_deleted_topic_keeps_only_the_first_pending_txn_marker_of_a_producer() {
    let (mut world, id) = world_and_topic_id();
    let broker = broker(1);
    let epoch = world.broker_epoch(1);
    world.run(Command::AllocateProducerIds { broker, epoch });
    world.soft_delete_topic("t").unwrap();
    let marker = |is_commit, partitions| DeferredMarker {
        partitions,
        producer_epoch: 0,
        coordinator_epoch: 0,
        is_commit,
        transaction_version: 1,
    };
    for (producer_id, is_commit) in [(5, false), (5, true), (i64::MAX, true)] {
        let marker = marker(is_commit, vec![9, 0]);
        let change = AlterKeptTopics::DeferMarker {
            id,
            producer_id,
            marker,
        };
        world.alter_soft_deleted_topics(change).unwrap();
    }
    let written = AlterKeptTopics::MarkerWritten { id, producer_id: 5 };
    world.restore_topic(id, "t").unwrap();
    world.soft_delete_topic("t").unwrap();
    world.alter_soft_deleted_topics(written.clone()).unwrap();
    world.restore_topic(id, "t").unwrap();
    let much_later = AlterKeptTopics::Expire(wall_time(99 * DAY_MS));
    world.alter_soft_deleted_topics(much_later.clone()).unwrap();
    let unwritten: Vec<_> = world
        .image
        .deletions()
        .find(id)
        .unwrap()
        .unwritten()
        .collect();
    assert_eq!(unwritten, [(5, &marker(false, vec![0]))]);
    world.alter_soft_deleted_topics(written).unwrap();
    world.alter_soft_deleted_topics(much_later).unwrap();
    assert!(world.image.deletions().is_empty() && world.image.topic_overrides(id).is_some());
}

#[test]
fn soft_deletion_blocks_a_safe_downgrade_and_is_not_enabled_by_an_upgrade() {
    let (mut world, _) = world_and_topic_id();
    world.soft_delete_topic("t").unwrap();
    let refusal = world.try_set_feature_level(7, FeatureChange::SafeDowngrade);
    assert_eq!(
        refusal,
        Some(FeatureErrorKind::LosesKeptTopics { count: 1 })
    );
    assert_eq!(
        world.try_set_feature_level(7, FeatureChange::UnsafeDowngrade),
        None
    );
    for level in [7, 8] {
        assert_eq!(
            world.try_set_feature_level(level, FeatureChange::Upgrade),
            None
        );
        world.create_topic(new_topic("t")).unwrap();
        world.soft_delete_topic("t").unwrap();
        assert!(world.image.deletions().is_empty());
    }
    let values = world.image.cluster_overrides().unwrap();
    assert_eq!(values[DELETED_TOPIC_RETENTION], "0");
}

#[test]
fn a_protected_topic_is_not_deleted() {
    let protected = [("delete.protection", "true")];
    let mut world =
        TestCluster::with_brokers(settings(), 1).with_configured_topic(&[1], &protected);
    assert_eq!(
        world.soft_delete_topic("t"),
        Err(DeleteTopicError::Protected)
    );
    assert_eq!(world.image.topics().count(), 1);
}

/// A cluster whose topic "t" is mirrored from another cluster, and has `delete.protection` set.
fn world_with_delete_protected_mirror_topic(is_standby: bool) -> TestCluster {
    let protected = [("delete.protection", "true")];
    let mut world =
        TestCluster::with_brokers(settings(), 1).with_configured_topic(&[1], &protected);
    let mirror = Mirror {
        options: MirrorOptions {
            source: Vec::new(),
            topics: Vec::new(),
            patterns: Vec::new(),
            exclude: Vec::new(),
            groups: Vec::new(),
            copy_groups: true,
            copy_acls: true,
            copy_quotas: true,
            throttle: None,
            replication_factor: None,
            sync_interval_ms: 1000,
            allow_missed_deletes: false,
        },
        secret: SourceSecret::default(),
        source_cluster: String::new(),
        state: MirrorState::Running,
        promoted: Vec::new(),
        acls: Vec::new(),
        quotas: Vec::new(),
    };
    let standing = Standing {
        is_standby,
        ..Standing::default()
    };
    let state = MirroredTopic {
        mirror: "m".to_owned(),
        source_id: [1; 16],
        phase: Phase::Following,
        complete_at: 0,
        stops: Vec::new(),
        reversal: None,
    };
    let id = world.topic("t").id();
    world.apply(vec![
        Record::of_mirror("m", &mirror),
        Record::of_mirror_standing("m", &standing),
        Record::of_mirrored_topic(id, &state),
    ]);
    world
}

#[test]
fn a_standby_cluster_neither_alters_nor_enforces_mirrored_delete_protection() {
    for is_standby in [false, true] {
        let mut world = world_with_delete_protected_mirror_topic(is_standby);
        let lift = vec![(
            "delete.protection".to_owned(),
            ConfigOp::Set(Some("false".to_owned())),
        )];
        let command = AlterConfigs {
            resources: vec![AlterResource {
                resource: NamedResource::Topic("t".to_owned()),
                change: ConfigChange::Incremental(lift),
            }],
            validate_only: true,
        };
        let Outcome::AlterConfigs(lifted) = world.run(Command::AlterConfigs(command)) else {
            panic!("the outcome belongs to another command");
        };
        assert_eq!(lifted[0].is_err(), is_standby);
        assert_eq!(world.soft_delete_topic("t").is_ok(), is_standby);
    }
}

/// Topics that were purged at the source filled the standby's disk, because all of its deletions
/// were protected for a week.
#[test]
fn a_standby_protects_what_it_removes_unless_the_source_has_deleted_it() {
    for (is_followed, retention, is_kept, is_protected) in [
        (true, "1000", true, false),
        (true, "0", false, false),
        (false, "1000", true, true),
        (false, "0", true, true),
    ] {
        let mut world = world_with_delete_protected_mirror_topic(true);
        world.apply(vec![Record::Config {
            resource: Resource::Cluster,
            key: DELETED_TOPIC_RETENTION.to_owned(),
            value: Some(retention.to_owned()),
        }]);
        let id = world.topic("t").id();
        let mirrors = world.image.mirrors();
        let mut change = Box::new(MirrorChange {
            revision: mirrors.revision(),
            mirror: (!is_followed).then(|| Mirror::clone(mirrors.find("m").unwrap())),
            ..MirrorChange::default()
        });
        change.addition.keep.push(id.to_bytes());
        let name = "m".to_owned();
        let command = Command::UpdateMirror(UpdateMirror { name, change });
        let outcome = world.run_and_check_snapshot_round_trip(command);
        assert_eq!(outcome, Outcome::UpdateMirror(Ok(())));
        assert!(world.image.topics().by_id(id).is_none());
        assert_eq!(world.image.deletions().kept(id).is_some(), is_kept);
        let overrides = world.image.topic_overrides(id);
        let has_protection = overrides.is_some_and(|it| it.contains_key("delete.protection"));
        assert_eq!(has_protection, is_protected);
    }
}
