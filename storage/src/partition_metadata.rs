//! The file `partition.metadata`, which holds the id of a log's topic.
//!
//! The id prevents a topic that is recreated under the same name from getting the old topic's
//! records. The file is made durable before the log's first record is written, so even after a
//! crash, a log with acknowledged records has its id.

use crate::ids::LogId;

/// The file's name in the partition's directory.
pub const FILE: &str = "partition.metadata";

/// Why a `partition.metadata` file is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartitionMetadataError {
    /// The file does not begin with valid `version` and `topic_id` lines.
    #[error("partition.metadata is malformed")]
    Malformed,
    /// The file has an unsupported version.
    #[error("partition.metadata has the unsupported version {version}")]
    Version {
        /// The version found.
        version: u32,
    },
    /// The topic id is the all-zero UUID, which means "no topic".
    #[error("partition.metadata names no topic")]
    NoTopic,
}

/// Encodes the file. As in Kafka, the last line has no newline.
pub fn encode(id: LogId) -> String {
    format!("version: 0\ntopic_id: {id}")
}

/// Parses the contents of a `partition.metadata` file, and returns the topic id.
///
/// # Errors
/// See [`PartitionMetadataError`]. The caller must not conclude from an error that the log is
/// empty.
pub fn decode(bytes: &[u8]) -> Result<LogId, PartitionMetadataError> {
    let malformed = PartitionMetadataError::Malformed;
    let text = std::str::from_utf8(bytes).map_err(|_| malformed)?;
    let mut lines = text.lines();
    let mut field = |name: &str| {
        let (key, value) = lines.next()?.split_once(':')?;
        (key.trim() == name).then_some(value.trim())
    };
    let version = field("version")
        .ok_or(malformed)?
        .parse()
        .map_err(|_| malformed)?;
    if version != 0 {
        return Err(PartitionMetadataError::Version { version });
    }
    let id: LogId = field("topic_id")
        .ok_or(malformed)?
        .parse()
        .map_err(|_| malformed)?;
    if id.uuid().is_nil() {
        Err(PartitionMetadataError::NoTopic)
    } else {
        Ok(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected text was written by Kafka 4.4.0's `PartitionMetadataFile`.
    #[test]
    fn the_encoding_matches_kafka() {
        let kafka = "version: 0\ntopic_id: 6vqwWuVFTgiWvyWXgV8mYg";
        let id = decode(kafka.as_bytes()).unwrap();
        assert_eq!(encode(id), kafka);
        assert_eq!(decode(format!("{kafka}\n").as_bytes()), Ok(id));
    }

    #[test]
    fn a_truncated_file_an_unknown_version_or_a_nil_id_is_refused() {
        let kafka = b"version: 0\ntopic_id: 6vqwWuVFTgiWvyWXgV8mYg";
        for cut in 0..kafka.len() {
            assert!(decode(&kafka[..cut]).is_err(), "cut at {cut}");
        }
        let version = PartitionMetadataError::Version { version: 1 };
        assert_eq!(decode(b"version: 1\n"), Err(version));
        let none = b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA";
        assert_eq!(decode(none), Err(PartitionMetadataError::NoTopic));
    }
}
