//! The file `meta.properties`, which names the cluster and the node that a data directory belongs
//! to.
//!
//! It keeps a node from serving a disk of another cluster or node, or a disk in a newer format.
//! Unknown keys are preserved, because an operator or another release may have added them.

pub(crate) mod guard;

use std::collections::BTreeMap;

use crate::ids::{DirectoryId, ParseIdError};
use crate::properties;

/// The file's name in the data directory.
pub const FILE: &str = "meta.properties";

const VERSION: i32 = 1;

/// Why a `meta.properties` file is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaPropertiesError {
    /// The file is not a valid properties file, or its version is not a number.
    #[error("meta.properties is malformed")]
    Malformed,
    /// The file has no `version` key.
    #[error("meta.properties has no version")]
    NoVersion,
    /// The file has an unsupported version.
    #[error("meta.properties has version {version}, only {VERSION} is known")]
    Version {
        /// The version found.
        version: i32,
    },
    /// `node.id` is negative, or is not an `i32`.
    #[error("meta.properties has no valid node.id")]
    NodeId,
    /// `directory.id` is not a valid base64url UUID.
    #[error("meta.properties has no valid directory.id")]
    DirectoryId(#[from] ParseIdError),
}

/// The identity of a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetaProperties {
    /// The cluster id, or `None` until the node has joined a cluster.
    pub cluster_id: Option<String>,
    /// The id of the node that owns the directory.
    pub node_id: Option<i32>,
    /// The id of this directory.
    pub directory_id: Option<DirectoryId>,
    /// All other keys, which this type does not interpret.
    pub other: BTreeMap<String, String>,
}

impl MetaProperties {
    /// Encodes the properties as the text of a `meta.properties` file.
    pub(crate) fn encode(&self) -> String {
        let mut out = String::from("#\n");
        properties::write_pair(&mut out, "version", &VERSION.to_string());
        if let Some(cluster_id) = &self.cluster_id {
            properties::write_pair(&mut out, "cluster.id", cluster_id);
        }
        if let Some(node_id) = self.node_id {
            properties::write_pair(&mut out, "node.id", &node_id.to_string());
        }
        if let Some(directory_id) = self.directory_id {
            properties::write_pair(&mut out, "directory.id", &directory_id.to_string());
        }
        for (key, value) in &self.other {
            properties::write_pair(&mut out, key, value);
        }
        out
    }

    /// Whether [`MetaProperties::encode`] wrote the file. In a file that Kafka wrote, the second
    /// line holds a date instead of the version.
    pub fn is_of_ottla(bytes: &[u8]) -> bool {
        bytes.starts_with(b"#\nversion=")
    }

    /// Parses the contents of a `meta.properties` file.
    ///
    /// # Errors
    /// See [`MetaPropertiesError`]. The directory must not be used without a valid file.
    pub fn decode(bytes: &[u8]) -> Result<Self, MetaPropertiesError> {
        let text = std::str::from_utf8(bytes).map_err(|_| MetaPropertiesError::Malformed)?;
        let pairs = properties::read(text).ok_or(MetaPropertiesError::Malformed)?;
        let mut other: BTreeMap<String, String> = pairs.into_iter().collect();
        let version = other
            .remove("version")
            .ok_or(MetaPropertiesError::NoVersion)?;
        let version = version
            .trim()
            .parse()
            .map_err(|_| MetaPropertiesError::Malformed)?;
        if version != VERSION {
            return Err(MetaPropertiesError::Version { version });
        }
        let node_id = |text: String| text.trim().parse().ok().filter(|id| *id >= 0);
        let node_id = match other.remove("node.id") {
            Some(text) => Some(node_id(text).ok_or(MetaPropertiesError::NodeId)?),
            None => None,
        };
        let directory_id = other.remove("directory.id");
        let directory_id = directory_id.map(|text| text.trim().parse()).transpose()?;
        let cluster_id = other.remove("cluster.id");
        Ok(Self {
            cluster_id,
            node_id,
            directory_id,
            other,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by Kafka 4.4.0's `PropertiesUtils`, with one extra key that needs escaping.
    const PROPERTIES_WRITTEN_BY_KAFKA: &str = "#\n#Mon Nov 23 16:31:07 UTC 2026\nnode.id=1\n\
        odd\\ key\\:x=\\ spaced \\= value\\\\\\t\u{e9}\ndirectory.id=6vqwWuVFTgiWvyWXgV8mYg\n\
        version=1\ncluster.id=vPeOCWypqUOSepEvx0cbog\n";

    #[test]
    fn kafkas_file_is_read_and_unknown_keys_are_kept() {
        let meta = MetaProperties::decode(PROPERTIES_WRITTEN_BY_KAFKA.as_bytes()).unwrap();
        assert_eq!(meta.cluster_id.as_deref(), Some("vPeOCWypqUOSepEvx0cbog"));
        assert_eq!(meta.node_id, Some(1));
        assert_eq!(
            meta.directory_id.unwrap().to_string(),
            "6vqwWuVFTgiWvyWXgV8mYg"
        );
        assert_eq!(meta.other["odd key:x"], " spaced = value\\\t\u{e9}");
        let text = meta.encode();
        assert!(MetaProperties::is_of_ottla(text.as_bytes()));
        assert!(!MetaProperties::is_of_ottla(
            PROPERTIES_WRITTEN_BY_KAFKA.as_bytes()
        ));
        assert_eq!(MetaProperties::decode(text.as_bytes()), Ok(meta));
        let mut lines: Vec<_> = text.lines().skip(1).collect();
        let mut kafkas: Vec<_> = PROPERTIES_WRITTEN_BY_KAFKA.lines().skip(2).collect();
        lines.sort_unstable();
        kafkas.sort_unstable();
        assert_eq!(lines, kafkas);
    }

    #[test]
    fn a_malformed_file_or_an_unknown_version_is_refused() {
        let refused = |text: &str| MetaProperties::decode(text.as_bytes()).unwrap_err();
        assert_eq!(refused(""), MetaPropertiesError::NoVersion);
        assert_eq!(
            refused("version=0\n"),
            MetaPropertiesError::Version { version: 0 }
        );
        assert_eq!(
            refused("version=2\n"),
            MetaPropertiesError::Version { version: 2 }
        );
        assert_eq!(refused("version=x\n"), MetaPropertiesError::Malformed);
        assert_eq!(
            refused("version=1\nnode.id=-1\n"),
            MetaPropertiesError::NodeId
        );
        let id = MetaPropertiesError::DirectoryId(ParseIdError);
        assert_eq!(refused("version=1\ndirectory.id=x\n"), id);
        assert_eq!(
            MetaProperties::decode(&[0xff]),
            Err(MetaPropertiesError::Malformed)
        );
        let bare = MetaProperties::decode(b"version=1").unwrap();
        assert_eq!(bare, MetaProperties::default());
    }
}
