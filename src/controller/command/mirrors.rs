//! The command with which brokers update the metadata of mirrors.

use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::MirrorChange;

/// A change of one mirror and its topics.
#[derive(Clone, Debug)]
pub struct UpdateMirror {
    pub name: String,
    pub change: Box<MirrorChange>,
}

/// Why a mirror change was rejected. No part of it was applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    #[error("{}", Feature::Mirrors.refusal())]
    Level,
    /// The broker based the change on metadata that have since changed.
    #[error("the mirror has changed in the meantime: try again")]
    Outdated,
    #[error("topic {topic}: {reason}")]
    Topic { topic: String, reason: String },
}

/// The error for a client's attempt to change a property that a mirror copies from its source. It holds the mirror's name.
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
