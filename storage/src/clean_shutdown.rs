//! The marker file `.kafka_cleanshutdown`, whose presence shows that a data directory was shut down
//! cleanly.
//!
//! The node reads and *deletes* the marker at startup, before it serves anything. Otherwise the
//! next crash would look like a clean shutdown. The broker reports the marker's broker epoch to the
//! controller, as proof that the broker's previous run lost no data.

use std::io;
use std::path::Path;

use serde_json::{Value, json};

use crate::fs::{Fs, read_all};

/// The name of the clean shutdown marker file in a data directory.
pub const FILE: &str = ".kafka_cleanshutdown";

/// The contents of a clean shutdown marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CleanShutdownMarker {
    pub(crate) broker_epoch: Option<i64>,
    /// The size of the data directory's journal file at shutdown. Markers written by Kafka or by
    /// earlier releases lack this field.
    pub(crate) journal_bytes: Option<u64>,
}

impl CleanShutdownMarker {
    pub(crate) fn encode(broker_epoch: i64, journal_bytes: u64) -> String {
        json!({ "version": 0, "brokerEpoch": broker_epoch, "journalBytes": journal_bytes })
            .to_string()
    }

    /// Reads the clean shutdown marker of the data directory `dir`. Returns `None` if there is no
    /// marker.
    pub(crate) fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Self>> {
        let bytes = match read_all(fs, &dir.join(FILE), 4096) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Vec::new(),
            bytes => bytes?,
        };
        let value = serde_json::from_slice::<Value>(&bytes).ok();
        let journal_bytes = value.and_then(|value| value.get("journalBytes")?.as_u64());
        Ok(Some(Self {
            broker_epoch: decode(&bytes),
            journal_bytes,
        }))
    }
}

/// Returns the broker epoch in a clean shutdown marker. Returns `None` if the marker is malformed,
/// has an unknown version or has no valid epoch. For example, older brokers write empty markers.
/// Without an epoch, the controller cannot treat the shutdown as clean.
pub fn decode(bytes: &[u8]) -> Option<i64> {
    let value: Value = serde_json::from_slice(bytes).ok()?;
    let is_known = value.get("version").and_then(Value::as_i64) == Some(0);
    value
        .get("brokerEpoch")
        .and_then(Value::as_i64)
        .filter(|epoch| is_known && *epoch >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sample text in this test was written by Kafka 4.4.0's `CleanShutdownFileHandler`.
    #[test]
    fn the_marker_of_kafka_is_read() {
        let kafka = r#"{"version":0,"brokerEpoch":42}"#;
        assert_eq!(decode(kafka.as_bytes()), Some(42));
    }

    #[test]
    fn a_malformed_marker_has_no_broker_epoch() {
        for marker in [
            "",
            "{",
            "{}",
            r#"{"version":1,"brokerEpoch":42}"#,
            r#"{"version":0}"#,
        ] {
            assert_eq!(decode(marker.as_bytes()), None, "{marker}");
        }
        assert_eq!(decode(br#"{"version":0,"brokerEpoch":-1}"#), None);
    }
}
