//! The table of feature levels, which lists the level that each feature needs and the conditions
//! that block a downgrade. Pure: it uses no I/O and no clock.
//!
//! - The meaning of a released level never changes. A new feature gets a new row at the end, with a
//!   level that is not yet released.
//! - Code asks [`MetadataImage::supports`] before it uses a feature, and refuses with
//!   [`Feature::refusal`].
//! - Before a downgrade, the controller checks each [`Usage`] of the features that would be lost.
//!   Dispensable records, such as the health reports about nodes, have no `Usage`: the image drops
//!   them when it applies the lower level.

use std::fmt;

use crate::MetadataImage;

/// Declares [`Feature`] and its accessors from one table, so that every feature has all of its
/// properties.
macro_rules! features {
    ($(
        $(#[$doc:meta])*
        $feature:ident: $level:literal, $name:literal, blocked by [$($obstacle:ident),*], loses [$($loss:ident),*];
    )*) => {
        /// A capability that the cluster may use only once `ottla.version` has reached a certain
        /// level.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$doc])* $feature,)*
        }

        impl Feature {
            /// Every feature, by rising level.
            pub const ALL: &[Self] = &[$(Self::$feature),*];

            /// The first level that has the feature.
            #[allow(clippy::match_same_arms, reason = "one arm for each row")]
            pub const fn level(self) -> u16 {
                match self {
                    $(Self::$feature => $level,)*
                }
            }

            /// The feature's name in messages.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$feature => $name,)*
                }
            }

            /// The uses of this feature that block every downgrade below the feature's level, even
            /// an unsafe downgrade.
            #[allow(clippy::match_same_arms, reason = "one arm for each row")]
            pub const fn obstacles(self) -> &'static [Usage] {
                match self {
                    $(Self::$feature => &[$(Usage::$obstacle),*],)*
                }
            }

            /// The uses of this feature that block a downgrade below the feature's level, unless
            /// the operator asks for an unsafe downgrade.
            #[allow(clippy::match_same_arms, reason = "one arm for each row")]
            pub const fn losses(self) -> &'static [Usage] {
                match self {
                    $(Self::$feature => &[$(Usage::$loss),*],)*
                }
            }
        }
    };
}

features! {
    /// Consumer groups can have configs.
    GroupConfigs: 2, "configs of consumer groups", blocked by [], loses [GroupConfigs];
    /// From this level on, every node can replicate Raft log entries that are many MiB in size.
    LargeEntries: 2, "large changes of the metadata", blocked by [], loses [];
    /// Partitions can be reassigned. From this level on, all nodes count a partition's replicas in
    /// the same way during a reassignment.
    Reassignments: 3, "reassignments, draining and decommissioning", blocked by [Moves, LimitedBrokers], loses [];
    /// The metadata can hold users, ACLs and quotas, and a configured authorizer takes effect.
    Security: 4, "users, ACLs and quotas", blocked by [], loses [SecurityRecords];
    /// Transactions are available, and every broker hides aborted records from `read_committed`
    /// consumers.
    Transactions: 5, "transactions", blocked by [], loses [Transactions];
    /// Operators can create subscriptions to client metrics (KIP-714).
    ClientMetrics: 6, "subscriptions to clients' metrics", blocked by [], loses [Subscriptions];
    /// Every broker can describe its logs, so that the controller can elect the replica with the
    /// most complete log. The metadata also tracks each partition's last unclean election, if an
    /// operator or a topic setting allowed that election.
    Repair: 7, "choosing a replica", blocked by [], loses [];
    /// A deleted topic can be kept and restored.
    KeptTopics: 8, "restoring deleted topics", blocked by [], loses [KeptTopics];
    /// Nodes can join a running cluster, can be only a broker or only a controller, and can be
    /// added to or removed from the voters.
    Nodes: 9, "joining, separate roles and changes of the quorum", blocked by [RecoveredQuorum, NodeRecords], loses [];
    /// The metadata lists the data directories that are full or cordoned.
    DirectoryStates: 9, "cordoned log directories", blocked by [Cordons], loses [];
    /// The cluster can mirror another one.
    Mirrors: 10, "mirrors", blocked by [Mirrors], loses [];
    /// Topics can be tiered, and backups can be made.
    Remote: 11, "tiered storage and backups", blocked by [ObjectStore], loses [];
    /// Every broker serves share groups.
    ShareGroups: 12, "share groups", blocked by [], loses [ShareSettings];
    /// Brokers persist the problems that they have detected and would be unable to detect again
    /// after a restart.
    Findings: 13, "remembering problems across restarts", blocked by [], loses [];
    /// Nodes monitor each other, and the controller records the results. Brokers also persist which
    /// logs may have lost records, and which clocks may be wrong.
    Checkups: 14, "working around faulty nodes", blocked by [], loses [SafestSettings];
    /// The cluster writes tokens (stamps) to its object store, to detect a clone of the cluster
    /// that writes there too. A backup can be pinned, can be partial, and can exclude topics.
    /// Single topics can be restored from a backup.
    Stamps: 15, "pins, partial backups and restores of single topics", blocked by [Stamps], loses [];
    /// A mirror stores a `MirrorHistory`, and can preserve a local topic that a mirrored topic
    /// replaces. Mirrored topics can use tiered storage. A mirror's credentials can be a reference
    /// to a secret.
    Failover: 16, "switching between mirrored clusters", blocked by [TieredMirroredTopics, MirrorLogins], loses [];
    /// A share group can have a retry delay. The coordinator can store a group's progress
    /// incrementally, and with delivery statistics.
    ShareRetries: 17, "retry delays and assignment modes of share groups", blocked by [], loses [RetrySettings];
    /// Every broker serves the schema registry's API, and can check the schema ids in produced
    /// records.
    Schemas: 18, "the schema registry", blocked by [], loses [RegistrySettings];
    /// A planned change of leader waits until the followers have all records that the old leader
    /// has acknowledged.
    Handovers: 19, "handing over leaderships", blocked by [Handovers], loses [];
    /// Adds standbys: a mirror can keep this cluster an exact copy of another cluster. This level
    /// also lets a cluster be read-only and export its users, and gives the cluster a random
    /// incarnation id.
    Standby: 20, "standbys", blocked by [Standby, Restores], loses [];
    /// A segment roll can append to the log's `checksums` file instead of rewriting it. It can also
    /// skip writing a producer snapshot that would be large compared with the data written since
    /// the last one.
    CheapRolls: 21, "rolling segments at a constant cost", blocked by [], loses [];
    /// Clients can produce over HTTP, and every node knows the setting `http.produce`.
    HttpProduce: 22, "producing over HTTP", blocked by [], loses [HttpProduce];
    /// A data directory makes small appends durable in a write-ahead log.
    WriteAheadLog: 23, "the write-ahead log", blocked by [], loses [];
    /// The controller removes a reassignment's replication throttle when the reassignment ends.
    MoveThrottles: 24, "throttles that end with their moves", blocked by [], loses [MoveThrottles];
    /// Brokers take turns to deliver records to a member of a share group.
    ShareTurns: 24, "turns of a share group's leaders", blocked by [], loses [];
    /// Brokers persist the past metrics that the console shows in its charts.
    History: 24, "keeping the charts across restarts", blocked by [], loses [];
    /// Transactions and committed offsets wait for the disk while any user's topic does.
    DurableCoordinators: 25, "durable transactions and offsets beside durable topics", blocked by [], loses [];
    /// A read-only cluster lets an open transaction write and finish. Upgrade the cluster's standbys
    /// first, because a standby of release 0.1.5 does not wait for such a transaction.
    FinishingTransactions: 26, "finishing transactions during a pause", blocked by [], loses [];
    /// The quorum's leader spreads the votes over racks, and a voter that an operator adds keeps its
    /// vote.
    SpreadVotes: 27, "spreading votes over racks", blocked by [], loses [];
    /// The controller replaces the replicas of a broker or a directory that stays unavailable.
    Healing: 27, "healing", blocked by [], loses [Healing];
    /// ACLs can match the groups in a token, and every node can judge a forwarded request by them.
    /// People can sign in through an identity provider.
    Groups: 28, "groups in ACLs and the company's login", blocked by [AclGroups], loses [];
    /// The metadata track each partition's last election from outside the ISR and the ELR. A
    /// replica sets aside the records that it removes after such an election.
    OutsiderElections: 29, "keeping the records that an election has left out", blocked by [], loses [];
    /// The metadata keep naming a replica's directory while its disk hangs, so a partition also
    /// waits for a disk that goes missing after a hang.
    LostDirectories: 29, "waiting for a disk that goes missing after a hang", blocked by [], loses [];
    /// Every broker sends a heartbeat as soon as there is a new controller. That controller
    /// therefore does not elect a replica that has stopped together with its leader.
    PromptHeartbeats: 29, "finding the last leader after a stop without a controller", blocked by [], loses [];
    /// A member of the group `/a/b` also has the group `/a/*`.
    Subgroups: 29, "ACLs for subgroups", blocked by [SubgroupDenies], loses [];
    /// A topic can be a schedule, whose leaders deliver its records to another topic when they are
    /// due.
    Schedules: 29, "schedules", blocked by [Schedules], loses [];
}

/// A way in which a cluster depends on a feature. If several usages block a downgrade, the one
/// declared first is reported.
///
/// The comments of the variants appear in docs/reference/feature-levels.md.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Usage {
    /// The cluster has been through a quorum recovery, a restore from a backup, or an import.
    RecoveredQuorum,
    /// A planned change of a partition's leader is in progress.
    Handovers,
    /// The cluster is a standby, or was made read-only.
    Standby,
    /// A topic is being restored from a backup, or is excluded from backups. Or a partition rejects
    /// writes, because a clone of this cluster has uploaded records to the object store that this
    /// cluster lacks.
    Stamps,
    /// A topic is being restored from a backup at level 20 or above. The restore may need that
    /// level to store group offsets, or to read from one of the cluster's earlier object store
    /// prefixes.
    Restores,
    /// A topic is being mirrored from another cluster, and also uses tiered storage.
    TieredMirroredTopics,
    /// A mirror authenticates to its source cluster with a token, or with a reference to a secret.
    MirrorLogins,
    /// A mirror or a mirrored topic exists.
    Mirrors,
    /// A backup or a tiered topic exists. This includes a topic that has been deleted but can still
    /// be restored.
    ObjectStore,
    /// The nodes disagree on a setting that deletes data, so all nodes use the safest value. After
    /// a downgrade, each node would use the value from its own configuration.
    SafestSettings,
    /// Transactions were used. After a downgrade, transactional records stay in the logs, and
    /// consumers see aborted records too.
    Transactions,
    /// A node has joined the running cluster, is only a broker or only a controller, or was removed
    /// from the voters.
    NodeRecords,
    /// A broker has cordoned log directories.
    Cordons,
    /// A partition is being reassigned.
    Moves,
    /// A broker is drained or decommissioned.
    LimitedBrokers,
    /// A group has configs.
    GroupConfigs,
    /// A subscription to clients' metrics exists.
    Subscriptions,
    /// A group has settings that apply to share groups.
    ShareSettings,
    /// A share group has a retry delay or an assignment mode.
    RetrySettings,
    /// The schema registry's internal topic exists, or a topic validates schema ids. A downgrade
    /// does not delete the stored schemas.
    RegistrySettings,
    /// A deleted topic can still be restored, or its restoration is unfinished.
    KeptTopics,
    /// Users, ACLs or quotas exist.
    SecurityRecords,
    /// The cluster setting `http.produce`, which older releases do not know, has a value other than
    /// `off`.
    HttpProduce,
    /// A reassignment has a replication throttle. After a downgrade, the controller would not
    /// remove the throttle when the reassignment ends.
    MoveThrottles,
    /// The cluster setting `balance.repair.after.ms`, which older releases do not know, has a value
    /// other than -1.
    Healing,
    /// The cluster setting `acl.groups.claim` or `acl.groups.issuers` has a value. After a
    /// downgrade, a Deny for a group would stop nobody.
    AclGroups,
    /// An ACL denies something to subgroups, such as `Group:/a/*`. After a downgrade, it would stop
    /// nobody.
    SubgroupDenies,
    /// A schedule exists, or has been deleted but can still be restored. Older releases would not
    /// deliver its records, and their retention would delete them.
    Schedules,
}

impl Feature {
    /// Whether the feature is available at `level`. A new cluster starts at level 0, where no
    /// feature is available.
    pub const fn exists_at(self, level: u16) -> bool {
        level >= self.level()
    }

    /// Whether a cluster at feature level `level` needs an explicit upgrade to get the feature.
    /// Level 0 never needs one: it is the level of a new cluster, and rises automatically once all
    /// of the initial nodes have registered.
    pub const fn needs_upgrade_from(self, level: u16) -> bool {
        level != 0 && !self.exists_at(level)
    }

    /// The error message for a request that needs this feature while the cluster's feature level is
    /// too low.
    pub const fn refusal(self) -> LevelTooLow {
        self.refusal_of(self.name())
    }

    /// Like [`Self::refusal`], but the message uses `what`, such as "backups", in place of the
    /// feature's name.
    pub const fn refusal_of(self, what: &'static str) -> LevelTooLow {
        LevelTooLow::new(what, self.level())
    }
}

impl MetadataImage {
    /// Whether the cluster may use the feature now.
    pub fn supports(&self, feature: Feature) -> bool {
        feature.exists_at(self.feature_level())
    }

    /// Whether the cluster needs an explicit upgrade to get the feature. This is false for a new
    /// cluster that has no level yet.
    pub fn needs_upgrade_for(&self, feature: Feature) -> bool {
        feature.needs_upgrade_from(self.feature_level())
    }
}

/// An error message which says that the cluster's feature level is too low, and how to raise the
/// level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelTooLow {
    what: &'static str,
    needed: u16,
    current: Option<u16>,
}

impl LevelTooLow {
    /// Creates the message from a numeric level. Prefer [`Feature::refusal`] if the feature is
    /// known.
    pub const fn new(what: &'static str, needed: u16) -> Self {
        Self {
            what,
            needed,
            current: None,
        }
    }

    /// Adds the cluster's current level to the message.
    #[must_use]
    pub const fn at(mut self, current: u16) -> Self {
        self.current = Some(current);
        self
    }
}

impl fmt::Display for LevelTooLow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { what, needed, .. } = self;
        write!(f, "the cluster needs feature level {needed} for {what}")?;
        if let Some(current) = self.current {
            write!(f, ", but is at level {current}")?;
        }
        f.write_str(": upgrade all nodes, and then run `ottla cluster upgrade`")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stored metadata and the nodes of other releases rely on these numbers. Only ever append to
    /// this list.
    #[test]
    fn released_levels_never_change() {
        let released = [
            (Feature::GroupConfigs, 2),
            (Feature::LargeEntries, 2),
            (Feature::Reassignments, 3),
            (Feature::Security, 4),
            (Feature::Transactions, 5),
            (Feature::ClientMetrics, 6),
            (Feature::Repair, 7),
            (Feature::KeptTopics, 8),
            (Feature::Nodes, 9),
            (Feature::DirectoryStates, 9),
            (Feature::Mirrors, 10),
            (Feature::Remote, 11),
            (Feature::ShareGroups, 12),
            (Feature::Findings, 13),
            (Feature::Checkups, 14),
            (Feature::Stamps, 15),
            (Feature::Failover, 16),
            (Feature::ShareRetries, 17),
            (Feature::Schemas, 18),
            (Feature::Handovers, 19),
            (Feature::Standby, 20),
            (Feature::CheapRolls, 21),
            (Feature::HttpProduce, 22),
            (Feature::WriteAheadLog, 23),
            (Feature::MoveThrottles, 24),
            (Feature::ShareTurns, 24),
            (Feature::History, 24),
            (Feature::DurableCoordinators, 25),
            (Feature::FinishingTransactions, 26),
            (Feature::SpreadVotes, 27),
            (Feature::Healing, 27),
            (Feature::Groups, 28),
            (Feature::OutsiderElections, 29),
            (Feature::LostDirectories, 29),
            (Feature::PromptHeartbeats, 29),
            (Feature::Subgroups, 29),
            (Feature::Schedules, 29),
        ];
        let levels: Vec<_> = Feature::ALL.iter().map(|it| (*it, it.level())).collect();
        assert_eq!(levels, released);
    }

    #[test]
    fn feature_levels_are_consecutive_up_to_the_maximum() {
        let mut levels: Vec<u16> = Feature::ALL.iter().map(|it| it.level()).collect();
        levels.dedup();
        let expected: Vec<u16> =
            (crate::record::FEATURE_MIN + 1..=crate::record::FEATURE_MAX).collect();
        assert_eq!(levels, expected);
    }

    #[test]
    fn a_missing_feature_needs_an_upgrade_except_at_feature_level_zero() {
        for (level, exists, needs_upgrade) in [
            (0, false, false),
            (1, false, true),
            (9, false, true),
            (10, true, false),
            (11, true, false),
        ] {
            assert_eq!(Feature::Mirrors.exists_at(level), exists, "{level}");
            let actual = Feature::Mirrors.needs_upgrade_from(level);
            assert_eq!(actual, needs_upgrade, "{level}");
        }
    }

    #[test]
    fn a_missing_feature_error_names_the_required_level_and_the_upgrade_command() {
        assert_eq!(
            Feature::Mirrors.refusal().to_string(),
            "the cluster needs feature level 10 for mirrors: upgrade all nodes, and then run \
             `ottla cluster upgrade`"
        );
        assert_eq!(
            Feature::Remote.refusal_of("backups").at(3).to_string(),
            "the cluster needs feature level 11 for backups, but is at level 3: upgrade all nodes, \
             and then run `ottla cluster upgrade`"
        );
    }
}
