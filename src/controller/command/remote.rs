//! Why the controller refuses a change that concerns the object store.

use ottla_metadata::feature::Feature;

/// Why a `RemoteChange` was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    #[error("{}", Feature::Remote.refusal())]
    Level,
    /// The change conflicts with the current metadata, usually because the broker's copy of the
    /// metadata was stale.
    #[error(
        "the partition's leader, its remote log or the store's generation has changed meanwhile"
    )]
    Outdated,
    #[error("the requested change is inconsistent")]
    Invalid,
    #[error("the clock of the broker in charge is behind all backups: correct it")]
    Clock,
    #[error(
        "sweeps are held since the quorum was recovered: check `ottla remote sweep --dry-run`, and then run `ottla remote sweep`"
    )]
    Held,
    #[error(
        "the leader of {0} has not yet looked for uploads that the recovered metadata have forgotten: see `ottla remote status`"
    )]
    NotAdopted(String),
    #[error("{}", Feature::Stamps.refusal_of("this operation"))]
    StampsLevel,
    #[error(
        "only a recovered cluster that has no tiered records and no backups can attach another prefix"
    )]
    InUse,
    #[error("the topic cannot be restored: {0}")]
    Restore(String),
}
