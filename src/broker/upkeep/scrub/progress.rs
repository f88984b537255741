//! The file `scrub-progress`, which lets a scheduled pass continue after a restart
//! (docs/formats/scrub-progress.md).
//!
//! Each usable data directory gets a copy. The file is only a hint: it is never synced, and a
//! damaged one counts as missing.

use std::io;
use std::path::Path;

use ottla_metadata::{PartitionIndex, TopicId};
use ottla_replica::ReplicaKey;
use ottla_storage::Offset;
use ottla_storage::fs::{Fs, OpenMode, read_all, write_all_at};
use ottla_storage::time::WallMillis;
use ottla_wire::reader::Reader;

const FILE_NAME: &str = "scrub-progress";
const VERSION: i32 = 0;
const FILE_BYTES: u64 = 52;

/// The saved progress of the scheduled scrub passes, which check the logs for damage. Of two
/// values, the one that was saved later compares as greater, unless the clock was set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Progress {
    /// When the last scheduled pass started. Set to the current time if no progress was saved, or
    /// if the saved time is in the future.
    pub(super) started: WallMillis,
    /// When a scheduled pass last finished.
    pub(super) finished: Option<WallMillis>,
    /// The log and the offset at which the running pass continues. A pass reads the logs in the
    /// order of their keys.
    pub(super) position: Option<(ReplicaKey, Offset)>,
}

impl Progress {
    pub(super) fn read(fs: &dyn Fs, dir: &Path) -> Option<Self> {
        Self::decode(&read_all(fs, &dir.join(FILE_NAME), FILE_BYTES).ok()?)
    }

    pub(super) fn write(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        let file = fs.open(&dir.join(FILE_NAME), OpenMode::Create)?;
        write_all_at(&*file, &self.encode(), 0)?;
        file.set_len(FILE_BYTES)
    }

    fn encode(&self) -> Vec<u8> {
        let (key, offset) = self.position.unzip();
        let mut bytes = [
            &VERSION.to_be_bytes()[..],
            &self.started.as_millis().to_be_bytes(),
            &self
                .finished
                .map_or(-1, WallMillis::as_millis)
                .to_be_bytes(),
            &key.map_or([0; 16], |key| key.topic.to_bytes()),
            &PartitionIndex::to_wire(key.map(|key| key.partition)).to_be_bytes(),
            &Offset::to_wire(offset).to_be_bytes(),
        ]
        .concat();
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (content, crc) = bytes.split_last_chunk()?;
        let mut reader = Reader::new(content);
        if crc32fast::hash(content) != u32::from_be_bytes(*crc) || reader.i32().ok()? != VERSION {
            return None;
        }
        let started = reader.i64().ok()?;
        let finished = reader.i64().ok()?;
        let topic = TopicId::new(reader.uuid().ok()?);
        let partition = PartitionIndex::from_wire(reader.i32().ok()?);
        let key = partition.map(|partition| ReplicaKey { topic, partition });
        Some(Self {
            started: WallMillis::from_millis(started),
            finished: (finished >= 0).then_some(WallMillis::from_millis(finished)),
            position: key.zip(Offset::from_wire(reader.i64().ok()?)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in docs/formats/scrub-progress.md.
    const EXAMPLE_HEX: &str = "0000000000000000000007d000000000000003e80000000000000000000000000000abcd00000003000000000000004dbf2649ae";

    fn running_pass_progress() -> Progress {
        let key = ReplicaKey {
            topic: TopicId::new(uuid::Uuid::from_u128(0xabcd)),
            partition: PartitionIndex::from_wire(3).unwrap(),
        };
        Progress {
            started: WallMillis::from_millis(2000),
            finished: Some(WallMillis::from_millis(1000)),
            position: Some((key, Offset::from(77))),
        }
    }

    #[test]
    fn the_progress_file_matches_the_docs_and_round_trips() {
        let bytes = running_pass_progress().encode();
        let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex.concat(), EXAMPLE_HEX);
        assert_eq!(bytes.len() as u64, FILE_BYTES);
        let new = Progress {
            finished: None,
            position: None,
            ..running_pass_progress()
        };
        for progress in [running_pass_progress(), new] {
            assert_eq!(Progress::decode(&progress.encode()), Some(progress));
        }
    }

    #[test]
    fn a_damaged_file_counts_as_missing() {
        let bytes = running_pass_progress().encode();
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert_eq!(Progress::decode(&flipped), None, "byte {at}");
            assert_eq!(Progress::decode(&bytes[..at]), None, "{at} bytes");
        }
    }
}
