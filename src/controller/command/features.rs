//! The levels of features: which format versions and facts the whole cluster understands.

use ottla_metadata::BrokerId;
use ottla_metadata::image::FeatureRange;

/// Levels to set, all or none.
#[derive(Clone, Debug, Default)]
pub struct UpdateFeatures {
    /// In the order of the request.
    pub updates: Vec<FeatureUpdate>,
    /// Decide, and write nothing.
    pub validate_only: bool,
}

/// A level to set.
#[derive(Clone, Debug)]
pub struct FeatureUpdate {
    /// The feature's name.
    pub feature: String,
    /// The level as the client names it; 0 is none.
    pub level: i16,
    /// Which way it may go.
    pub change: FeatureChange,
}

/// Which way a level may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeatureChange {
    /// Up.
    Upgrade,
    /// Down, if nothing is lost with it.
    SafeDowngrade,
    /// Down, and what the lower level has no form for is deleted.
    UnsafeDowngrade,
}

/// Why a level was not set. The frame of the text is Kafka's.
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
    /// The level is beyond the controller's build.
    #[error("The controller only supports versions {}-{}.", range.min, range.max)]
    NotKnown {
        /// What it works with.
        range: FeatureRange,
    },
    /// The level is beyond another node's build.
    #[error("Broker {broker} only supports versions {}-{}: install the newer release there first.", range.min, range.max)]
    NotSupported {
        /// The node.
        broker: BrokerId,
        /// What it works with.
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
    /// The lower level has no form for something that is there.
    #[error(
        "The configs of {count} consumer groups would be deleted: remove them first, or ask for an unsafe downgrade."
    )]
    Loses {
        /// How many groups have configs.
        count: usize,
    },
    /// The same for users, ACLs and quotas.
    #[error(
        "Users, ACLs and quotas would be deleted, and every client would have full access: remove them first, or ask for \
         an unsafe downgrade."
    )]
    LosesSecurity,
    /// The same for the settings of share groups.
    #[error(
        "Share groups would stop working, and their settings would be deleted: remove the groups \
         and their settings first, or ask for an unsafe downgrade."
    )]
    LosesShareGroups,
    /// The same for subscriptions to clients' metrics.
    #[error(
        "{count} subscriptions to clients' metrics would be deleted: remove them first, or ask for an unsafe downgrade."
    )]
    LosesSubscriptions {
        /// How many there are.
        count: usize,
    },
    /// The same for deleted topics that are kept.
    #[error(
        "{count} deleted topics are kept or still being restored, and would be lost: restore or \
         purge them first, or ask for an unsafe downgrade."
    )]
    LosesKeptTopics {
        /// How many there are.
        count: usize,
    },
    /// A release that works at the lower level would not reach this node, or would give it a vote.
    #[error(
        "Node {node} has joined, has only one role or was removed from the voters, which an older \
         release does not support: decommission it, or start it with both roles and --peers and \
         undo its removal with `ottla quorum add`."
    )]
    HasNodeRecord {
        /// The first such node.
        node: BrokerId,
    },
    /// A release that works at the lower level does not know incarnations.
    #[error(
        "The quorum was recovered, restored or imported from Kafka, and an older release would not refuse nodes that have other metadata."
    )]
    Recovered,
    /// Transactions were used, and a release that works at the lower level takes their records for plain ones.
    #[error(
        "Transactions were used, and an older release would show aborted records to every consumer: ask for an unsafe \
         downgrade if that is acceptable."
    )]
    LosesTransactions,
    /// A release that works at the lower level would give them replicas, or let them in again.
    #[error(
        "{count} brokers are drained or decommissioned: run `ottla broker recommission` for them first."
    )]
    Limited {
        /// How many brokers.
        count: usize,
    },
    /// The lower level has no mirrors.
    #[error(
        "The cluster has a mirror or a mirrored topic: remove it with `ottla mirror delete` or `ottla topic delete` first."
    )]
    HasMirrors,
    /// The lower level knows no object store.
    #[error(
        "The cluster has a tiered topic or a backup: switch tiered storage and backups off, and let the backups expire first."
    )]
    HasRemote,
    /// At the lower level, the controller would place replicas on cordoned brokers.
    #[error("Broker {broker} has cordoned log directories: remove its cordoned.log.dirs first.")]
    Cordoned {
        /// The first such broker.
        broker: BrokerId,
    },
    /// A release that works at the lower level would not know how to go on with moves of partitions.
    #[error(
        "{count} partitions are being reassigned: wait for the moves to finish, or run `ottla reassign cancel`."
    )]
    Moving {
        /// How many partitions.
        count: usize,
    },
    /// Below the level of checkups, each node would delete by its own value.
    #[error(
        "The nodes differ in {setting}, and the one that keeps the least would delete data: give \
         them the same value first, or ask for an unsafe downgrade."
    )]
    SettingsDiffer {
        /// The first such setting.
        setting: &'static str,
    },
    /// Older releases would ignore what protects these topics.
    #[error(
        "A topic is being restored from a backup, has backup.exclude set, or is behind its object \
         store: finish the restore, remove the setting, and check `ottla remote status`."
    )]
    NeedsStamps,
    /// Older releases would apply their own retention to the topic's uploaded records.
    #[error("A mirrored topic uses tiered storage: promote it, or delete and purge it.")]
    TiersMirroredTopic,
    /// Older releases could not read the mirror's credentials.
    #[error(
        "A mirror logs in with OAUTHBEARER or a reference to a secret: give it other credentials, or delete it."
    )]
    HasMirrorLogin,
    /// Older releases would reject every change to the settings of such a group.
    #[error(
        "Share groups would lose their retry delays and assignment modes: unset \
         share.retry.delay.ms, share.retry.delay.max.ms and share.assignment.mode first, or ask \
         for an unsafe downgrade."
    )]
    LosesRetryDelays,
    /// Clients may depend on the schema registry.
    #[error(
        "The schema registry would stop, and topics would no longer validate schema ids: ask for \
         an unsafe downgrade, which keeps the schemas in _schemas."
    )]
    LosesRegistry,
    /// Older releases would not complete the handover.
    #[error(
        "A partition is changing its leader: try again in a moment, and run `ottla cluster health` if this continues."
    )]
    HandingOver,
    /// Older releases would let clients write.
    #[error(
        "The cluster is a standby or was made read-only: promote or delete the standby, or run `ottla cluster writable`."
    )]
    ReadOnly,
    /// Older releases would neither thaw the topic nor find a backup in an earlier prefix.
    #[error(
        "A topic is being restored from a backup, which an older release may be unable to finish: wait until \
         `ottla backup status` no longer lists it, or delete the topic."
    )]
    Restoring,
    /// An operator has turned producing over HTTP on, so clients may depend on it.
    #[error(
        "Clients could no longer produce over HTTP: set http.produce=off first, or ask for an unsafe downgrade."
    )]
    LosesHttpProduce,
}
