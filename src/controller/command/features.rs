//! The command that changes the feature level, which determines the formats and records that the
//! cluster may use.

use ottla_metadata::BrokerId;
use ottla_metadata::image::FeatureRange;

/// A request to set feature levels. Either all updates succeed or none does.
#[derive(Clone, Debug, Default)]
pub struct UpdateFeatures {
    /// The updates, in the order of the request.
    pub updates: Vec<FeatureUpdate>,
    /// Whether to validate the request without changing anything.
    pub validate_only: bool,
}

/// The requested level for one feature.
#[derive(Clone, Debug)]
pub struct FeatureUpdate {
    /// The feature's name.
    pub feature: String,
    /// The requested level. In Kafka's protocol, 0 asks to disable the feature.
    pub level: i16,
    /// The permitted direction of the change.
    pub change: FeatureChange,
}

/// The permitted direction of a feature level change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeatureChange {
    /// Raises the level.
    Upgrade,
    /// Lowers the level, unless the cluster depends on data or settings that would be lost.
    SafeDowngrade,
    /// Lowers the level even if metadata has to be deleted. Some features still block the downgrade
    /// while they are in use.
    UnsafeDowngrade,
}

/// Why a feature level was not set. The first sentence of the message is the same as in Kafka.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Invalid update version {level} for feature {feature}. {kind}")]
pub struct FeatureError {
    /// The feature's name.
    pub feature: String,
    /// The level that was asked for.
    pub level: i16,
    /// The reason.
    pub kind: FeatureErrorKind,
}

/// The reason of a [`FeatureError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FeatureErrorKind {
    /// No such feature.
    #[error("ottla has no such feature: use ottla.version to set the cluster's feature level.")]
    Unknown,
    /// The controller's release does not support the level.
    #[error("The controller only supports versions {}-{}.", range.min, range.max)]
    NotKnown {
        /// The levels that the controller supports.
        range: FeatureRange,
    },
    /// A node's release does not support the level.
    #[error("Broker {broker} only supports versions {}-{}: install the newer release there first.", range.min, range.max)]
    NotSupported {
        /// The node.
        broker: BrokerId,
        /// The levels that the node supports.
        range: FeatureRange,
    },
    /// The feature was named twice.
    #[error("The feature is named more than once.")]
    Duplicate,
    /// An upgrade names a lower level than the current one.
    #[error(
        "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade."
    )]
    Lower,
    /// A downgrade names a higher level than the current one.
    #[error("Can't downgrade to a newer version.")]
    Higher,
    /// The downgrade would delete the configs of groups.
    #[error(
        "The configs of {count} consumer groups would be deleted: remove them first, or ask for an unsafe downgrade."
    )]
    Loses {
        /// How many groups have configs.
        count: usize,
    },
    /// The downgrade would delete users, ACLs and quotas.
    #[error(
        "Users, ACLs and quotas would be deleted, and every client would have full access: remove them first, or ask for \
         an unsafe downgrade."
    )]
    LosesSecurity,
    /// The downgrade would delete the settings of share groups.
    #[error(
        "Share groups would stop working, and their settings would be deleted: remove the groups \
         and their settings first, or ask for an unsafe downgrade."
    )]
    LosesShareGroups,
    /// The downgrade would delete client metrics subscriptions.
    #[error(
        "{count} subscriptions to clients' metrics would be deleted: remove them first, or ask for an unsafe downgrade."
    )]
    LosesSubscriptions {
        /// The number of subscriptions.
        count: usize,
    },
    /// The downgrade would lose deleted topics that are still restorable or are being restored.
    #[error(
        "{count} deleted topics are kept or still being restored, and would be lost: restore or \
         purge them first, or ask for an unsafe downgrade."
    )]
    LosesKeptTopics {
        /// The number of affected topics.
        count: usize,
    },
    /// The metadata contain a `NodeRecord`, which an older release does not understand. That
    /// release would fail to reach the node, or would wrongly make it a voter. A node has such a
    /// record if it joined the running cluster, has only one role (broker or controller), or was
    /// removed from the voters.
    #[error(
        "Node {node} has joined, has only one role or was removed from the voters, which an older \
         release does not support: decommission it, or start it with both roles and --peers and \
         undo its removal with `ottla quorum add`."
    )]
    HasNodeRecord {
        /// The first node that blocks the downgrade by having a `NodeRecord`.
        node: BrokerId,
    },
    /// The quorum was recovered, restored or imported. An older release would accept nodes that
    /// still have the previous quorum's metadata.
    #[error(
        "The quorum was recovered, restored or imported from Kafka, and an older release would not refuse nodes that have other metadata."
    )]
    Recovered,
    /// `__transaction_state` exists, and an older release would treat transactional records as
    /// ordinary ones.
    #[error(
        "Transactions were used, and an older release would show aborted records to every consumer: ask for an unsafe \
         downgrade if that is acceptable."
    )]
    LosesTransactions,
    /// Some brokers are drained or decommissioned. An older release would assign replicas to them
    /// or let them rejoin.
    #[error(
        "{count} brokers are drained or decommissioned: run `ottla broker recommission` for them first."
    )]
    Limited {
        /// The number of drained or decommissioned brokers.
        count: usize,
    },
    /// The cluster has a mirror or a mirrored topic, which the lower level does not support.
    #[error(
        "The cluster has a mirror or a mirrored topic: remove it with `ottla mirror delete` or `ottla topic delete` first."
    )]
    HasMirrors,
    /// The cluster uses an object store, which the lower level does not support.
    #[error(
        "The cluster has a tiered topic or a backup: switch tiered storage and backups off, and let the backups expire first."
    )]
    HasRemote,
    /// A broker has `cordoned.log.dirs` set. At the lower level, the controller would ignore that
    /// setting when it places replicas.
    #[error("Broker {broker} has cordoned log directories: remove its cordoned.log.dirs first.")]
    Cordoned {
        /// The first broker with cordoned directories.
        broker: BrokerId,
    },
    /// Reassignments are in progress, and an older release could not complete them.
    #[error(
        "{count} partitions are being reassigned: wait for the moves to finish, or run `ottla reassign cancel`."
    )]
    Moving {
        /// The number of partitions that are being reassigned.
        count: usize,
    },
    /// The nodes disagree on a setting that deletes data. They now all use the safest value, but
    /// after the downgrade each node would use its own.
    #[error(
        "The nodes differ in {setting}, and the one that keeps the least would delete data: give \
         them the same value first, or ask for an unsafe downgrade."
    )]
    SettingsDiffer {
        /// The name of the first setting on which the nodes disagree.
        setting: &'static str,
    },
    /// A topic is in one of these states, which older releases would ignore:
    /// - It is being restored from a backup.
    /// - It is excluded from backups.
    /// - The object store has newer records of the topic, which a clone of this cluster has
    ///   uploaded.
    #[error(
        "A topic is being restored from a backup, has backup.exclude set, or is behind its object \
         store: finish the restore, remove the setting, and check `ottla remote status`."
    )]
    NeedsStamps,
    /// A mirrored topic uses tiered storage. Older releases would apply this cluster's retention to
    /// the topic's uploaded records.
    #[error("A mirrored topic uses tiered storage: promote it, or delete and purge it.")]
    TiersMirroredTopic,
    /// A mirror uses OAUTHBEARER or a reference to a secret. Older releases could not read such
    /// credentials.
    #[error(
        "A mirror logs in with OAUTHBEARER or a reference to a secret: give it other credentials, or delete it."
    )]
    HasMirrorLogin,
    /// A share group has a retry delay or an assignment mode. Older releases do not know these
    /// settings, and would refuse every change to the group's configs.
    #[error(
        "Share groups would lose their retry delays and assignment modes: unset \
         share.retry.delay.ms, share.retry.delay.max.ms and share.assignment.mode first, or ask \
         for an unsafe downgrade."
    )]
    LosesRetryDelays,
    /// The downgrade would stop the schema registry, on which clients may depend.
    #[error(
        "The schema registry would stop, and topics would no longer validate schema ids: ask for \
         an unsafe downgrade, which keeps the schemas in _schemas."
    )]
    LosesRegistry,
    /// A planned leader change is in progress, and older releases would not complete it.
    #[error(
        "A partition is changing its leader: try again in a moment, and run `ottla cluster health` if this continues."
    )]
    HandingOver,
    /// The feature level cannot be lowered while the cluster is read-only, because older releases
    /// would let clients write.
    #[error(
        "The cluster is a standby or was made read-only: promote or delete the standby, or run `ottla cluster writable`."
    )]
    ReadOnly,
    /// A topic is being restored from a backup. An older release may be unable to find the backup,
    /// or to start copying its records.
    #[error(
        "A topic is being restored from a backup, which an older release may be unable to finish: wait until \
         `ottla backup status` no longer lists it, or delete the topic."
    )]
    Restoring,
    /// The downgrade would disable producing over HTTP, on which clients may depend.
    #[error(
        "Clients could no longer produce over HTTP: set http.produce=off first, or ask for an unsafe downgrade."
    )]
    LosesHttpProduce,
    /// A reassignment still has a replication throttle. After the downgrade, the controller would
    /// never remove that throttle.
    #[error(
        "The throttle of a move would outlast it: wait until the move is over, or ask for an unsafe downgrade."
    )]
    LosesMoveThrottles,
    /// The downgrade would turn off healing, which an operator has turned on.
    #[error(
        "Lost replicas would no longer be replaced: set balance.repair.after.ms=-1 first, or ask for an unsafe downgrade."
    )]
    LosesHealing,
    #[error(
        "ACLs for groups would match nobody: replace those that deny something, and run `ottla broker config unset acl.groups.claim \
         acl.groups.issuers` first."
    )]
    HasAclGroups,
    #[error(
        "A Deny for subgroups, such as Group:/a/*, would stop nobody: replace it with one for each subgroup first. `ottla acl list` \
         shows the ACLs."
    )]
    DeniesSubgroups,
    #[error(
        "Older releases would not deliver the records of a schedule: delete the schedules, and purge them with `ottla topic purge`. \
         `ottla schedule list` and `ottla topic deleted` show them."
    )]
    HasSchedules,
}
