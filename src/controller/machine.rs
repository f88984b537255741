//! The quorum's state machine, which runs on every node. It applies committed entries and publishes
//! the resulting images.
//!
//! - Invariant M1: the metadata image depends only on the applied entries, so every node computes
//!   the same image.
//! - The node stops at an entry that has an unknown format or is corrupt. Skipping the entry would
//!   make this node's metadata diverge from the rest of the cluster (decision 0021).

use std::error::Error;
use std::sync::Arc;

use ottla_metadata::image::{RecordError, Rejection};
use ottla_metadata::record::{DecodeError, Entry, Record};
use ottla_metadata::snapshot::{self, LoadError};
use ottla_metadata::{ImageVersion, MetadataImage, Publisher};
use ottla_raft::{LogIndex, StateMachine};
use ottla_telemetry::steps;
use tokio::sync::watch;

/// An error that forces the node to stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MachineError {
    /// An entry can't be read.
    #[error("entry {index} of the metadata log: {source}")]
    Entry {
        /// The entry's index in the log.
        index: LogIndex,
        /// Why the entry cannot be decoded.
        source: DecodeError,
    },
    /// An entry requires a newer release.
    #[error("entry {index} of the metadata log: {reason}")]
    Upgrade {
        /// The entry's index in the log.
        index: LogIndex,
        /// The error that names the unsupported feature level.
        reason: RecordError,
    },
}

/// The result of applying an entry, which is returned to its proposer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The entry was applied, and the image now has this version.
    Done(ImageVersion),
    /// The entry was rejected, because the controller computed it from an image version other than
    /// the current one.
    Stale,
    /// The entry was rejected, because it contains an invalid record or because a fatal error has
    /// stopped the state machine.
    Invalid,
}

impl Applied {
    fn encode(self) -> Vec<u8> {
        match self {
            Self::Done(version) => {
                let mut bytes = vec![0];
                bytes.extend_from_slice(&version.0.to_le_bytes());
                bytes
            }
            Self::Stale => vec![1],
            Self::Invalid => vec![2],
        }
    }

    /// Decodes the bytes that the state machine's `apply` returned. Returns `None` if they are
    /// malformed.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0, version @ ..] => Some(Self::Done(ImageVersion(u64::from_le_bytes(
                version.try_into().ok()?,
            )))),
            [1] => Some(Self::Stale),
            [2] => Some(Self::Invalid),
            _ => None,
        }
    }
}

/// The callback for a fatal error. It is called once and must terminate the process.
pub type OnFatal = Box<dyn Fn(&MachineError) + Send>;

/// The Raft state machine, which applies committed entries to the metadata image.
pub struct MetadataMachine {
    image: Arc<MetadataImage>,
    publisher: Publisher,
    on_fatal: OnFatal,
    lowered: watch::Sender<Option<LogIndex>>,
    mirror_writes: watch::Sender<()>,
    is_stopped: bool,
}

impl std::fmt::Debug for MetadataMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MetadataMachine")
            .field("version", &self.image.version())
            .field("is_stopped", &self.is_stopped)
            .finish_non_exhaustive()
    }
}

impl MetadataMachine {
    /// Creates a state machine with an empty image. It publishes each new image through
    /// `publisher`.
    pub fn new(publisher: Publisher, on_fatal: OnFatal) -> Self {
        Self {
            image: Arc::default(),
            publisher,
            on_fatal,
            lowered: watch::Sender::new(None),
            mirror_writes: watch::Sender::new(()),
            is_stopped: false,
        }
    }

    /// Returns a watch on the log index of the last entry or snapshot that lowered the feature
    /// level. The entries before that downgrade may use the format of the higher level. An older
    /// release can therefore open the log only after a snapshot has been taken at or after this
    /// index.
    pub fn lowered(&self) -> watch::Receiver<Option<LogIndex>> {
        self.lowered.subscribe()
    }

    /// Returns a receiver that is notified when a mirror's definition may have been written to the
    /// quorum's files: after a snapshot is restored, and after each entry with a `Mirror` record,
    /// even if the entry is rejected.
    pub fn mirror_writes(&self) -> watch::Receiver<()> {
        self.mirror_writes.subscribe()
    }

    /// Makes `image` the current image, and publishes it.
    fn publish_image(&mut self, index: LogIndex, image: MetadataImage) {
        let is_lowered = image.feature_level() < self.image.feature_level();
        self.image = Arc::new(image);
        self.publisher.publish(self.image.clone());
        // Notify only after publishing, so that the receivers already see the lower level.
        if is_lowered {
            self.lowered.send_replace(Some(index));
        }
    }

    fn stop_with_fatal_error(&mut self, error: &MachineError) -> Vec<u8> {
        tracing::error!(%error, "this node is stopping, because it cannot apply an entry of the metadata log");
        self.is_stopped = true;
        (self.on_fatal)(error);
        Applied::Invalid.encode()
    }
}

impl StateMachine for MetadataMachine {
    fn apply(&mut self, index: LogIndex, command: &[u8]) -> Vec<u8> {
        if self.is_stopped {
            return Applied::Invalid.encode();
        }
        let entry = match Entry::decode(command) {
            Ok(entry) => entry,
            Err(source) => {
                return self.stop_with_fatal_error(&MachineError::Entry { index, source });
            }
        };
        let outcome = steps::time(&"applying a change of the metadata", || {
            self.image.apply(&entry)
        });
        if let Some(Rejection::Invalid {
            reason: reason @ RecordError::Upgrade(_),
            ..
        }) = outcome.rejection
        {
            return self.stop_with_fatal_error(&MachineError::Upgrade { index, reason });
        }
        self.publish_image(index, outcome.image);
        if entry
            .records
            .iter()
            .any(|it| matches!(it, Record::Mirror { .. }))
        {
            self.mirror_writes.send_replace(());
        }
        let applied = match outcome.rejection {
            None => Applied::Done(self.image.version()),
            Some(Rejection::Stale { .. }) => Applied::Stale,
            Some(rejection @ Rejection::Invalid { .. }) => {
                tracing::error!(%index, %rejection, "an entry of the metadata log was rejected");
                Applied::Invalid
            }
        };
        applied.encode()
    }

    #[expect(
        clippy::expect_used,
        reason = "Raft replaces its log with the result, so only ending the node keeps the metadata (decision 0021)"
    )]
    fn snapshot(&self) -> Vec<u8> {
        // After a fatal error, the state machine ignores entries that Raft believes it has applied.
        // A snapshot of its image would lose those entries permanently.
        assert!(!self.is_stopped, "a stopped state machine has no snapshot");
        snapshot::encode(&self.image).expect("cannot encode a snapshot of the metadata")
    }

    fn restore(
        &mut self,
        index: LogIndex,
        snapshot: &[u8],
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let image = snapshot::decode(snapshot).inspect_err(|error: &LoadError| {
            tracing::error!(%index, %error, "the metadata snapshot can't be loaded");
        })?;
        self.publish_image(index, image);
        self.mirror_writes.send_replace(());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use ottla_metadata::record::{FEATURE, FEATURE_MAX, Record};

    use super::*;

    fn new_machine() -> (MetadataMachine, Publisher, Arc<Mutex<Vec<MachineError>>>) {
        let publisher = Publisher::default();
        let fatal = Arc::new(Mutex::new(Vec::new()));
        let seen = fatal.clone();
        let on_fatal =
            Box::new(move |error: &MachineError| seen.lock().unwrap().push(error.clone()));
        (
            MetadataMachine::new(publisher.clone(), on_fatal),
            publisher,
            fatal,
        )
    }

    fn feature_level_record(level: u16) -> Record {
        Record::FeatureLevel {
            name: FEATURE.to_owned(),
            level,
        }
    }

    fn encode_entry(decided_on: u64, records: Vec<Record>) -> Vec<u8> {
        Entry {
            decided_on,
            records,
        }
        .encode(FEATURE_MAX)
        .unwrap()
    }

    /// Invariants Q1 and M1: a state machine that is restored from a snapshot behaves exactly like
    /// the one that wrote it.
    #[test]
    fn a_snapshot_carries_the_whole_state() {
        let (mut first, publisher, _) = new_machine();
        let answer = first.apply(LogIndex(1), &encode_entry(0, vec![feature_level_record(1)]));
        assert_eq!(
            Applied::decode(&answer),
            Some(Applied::Done(ImageVersion(1)))
        );
        let answer = first.apply(LogIndex(2), &encode_entry(0, vec![feature_level_record(1)]));
        assert_eq!(Applied::decode(&answer), Some(Applied::Stale));
        let (mut second, other, _) = new_machine();
        second.restore(LogIndex(2), &first.snapshot()).unwrap();
        assert_eq!(publisher.image().digest(), other.image().digest());
        let next = encode_entry(
            1,
            vec![Record::Topic {
                id: [1; 16],
                name: "t".to_owned(),
            }],
        );
        assert_eq!(
            first.apply(LogIndex(3), &next),
            second.apply(LogIndex(3), &next)
        );
        assert_eq!(publisher.image().digest(), other.image().digest());
        assert_eq!(first.snapshot(), second.snapshot());
    }

    /// Regression: a node that learned of a feature downgrade from a snapshot never reported that
    /// it was ready for the older release.
    #[test]
    fn restoring_a_snapshot_reports_a_lowered_feature_level() {
        let at_level = |level| {
            let (mut machine, ..) = new_machine();
            machine.apply(
                LogIndex(1),
                &encode_entry(0, vec![feature_level_record(level)]),
            );
            machine
        };
        let mut absent = at_level(2);
        absent
            .restore(LogIndex(9), &at_level(1).snapshot())
            .unwrap();
        assert_eq!(*absent.lowered().borrow(), Some(LogIndex(9)));
    }

    #[test]
    fn an_invalid_record_is_rejected_and_counted() {
        let (mut machine, publisher, fatal) = new_machine();
        let answer = machine.apply(
            LogIndex(1),
            &encode_entry(0, vec![Record::TopicRemoval { id: [1; 16] }]),
        );
        assert_eq!(Applied::decode(&answer), Some(Applied::Invalid));
        assert_eq!(publisher.image().rejected(), 1);
        assert!(fatal.lock().unwrap().is_empty());
    }

    #[test]
    fn an_entry_of_a_newer_release_stops_the_node() {
        for bytes in [
            {
                let mut bytes = encode_entry(0, vec![]);
                bytes[4] = 99;
                bytes
            },
            encode_entry(0, vec![feature_level_record(99)]),
        ] {
            let (mut machine, publisher, fatal) = new_machine();
            machine.apply(LogIndex(7), &bytes);
            assert_eq!(fatal.lock().unwrap().len(), 1);
            assert!(fatal.lock().unwrap()[0].to_string().contains("upgrade me"));
            machine.apply(LogIndex(8), &encode_entry(0, vec![feature_level_record(1)]));
            assert_eq!(
                publisher.image().version(),
                ImageVersion(0),
                "nothing is applied any more"
            );
        }
    }

    #[test]
    #[should_panic(expected = "cannot encode a snapshot")]
    fn snapshotting_an_image_that_cannot_be_encoded_panics() {
        let (mut machine, ..) = new_machine();
        let user = Some("admin".to_owned());
        let records = vec![feature_level_record(1), Record::Administrator { user }];
        machine.apply(LogIndex(1), &encode_entry(0, records));
        machine.snapshot();
    }
}
