//! The command with which brokers update the metadata of mirrors.

use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::MirrorChange;

/// A change of one mirror and its topics.
#[derive(Clone, Debug)]
pub struct UpdateMirror {
    pub name: String,
    pub change: Box<MirrorChange>,
}

/// Why a change to a mirror was refused. No part of the change was applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    #[error("{}", Feature::Mirrors.refusal())]
    Level,
    /// The change conflicts with the current metadata, usually because the broker's copy of the
    /// metadata was stale.
    #[error("the mirror has changed in the meantime: try again")]
    Outdated,
    #[error("topic {topic}: {reason}")]
    Topic { topic: String, reason: String },
}

/// A client tried to change a topic's partitions or configs, but a mirror copies these from the
/// source cluster. The field is the mirror's name, or `NO_MIRROR` if the topic is being restored
/// from a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Mirrored(pub String);

impl std::fmt::Display for Mirrored {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0.as_str() {
            ottla_metadata::mirror::NO_MIRROR => f.write_str(
                "The topic is being restored from a backup. Wait until that has finished, or \
                 delete the topic.",
            ),
            mirror => write!(
                f,
                "The mirror {mirror} copies this topic's partitions and settings. Change them at \
                 the source, or run `ottla mirror promote` first."
            ),
        }
    }
}
