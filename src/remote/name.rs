//! The names of objects (docs/formats/remote-objects.md). Pure.

use std::fmt;

use ottla_metadata::remote::ObjectRef;
use ottla_metadata::{PartitionIndex, TopicId};
use uuid::Uuid;

/// A directory below the cluster's prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Directory {
    Backups,
    /// The remote log of a tiered partition.
    Tier(TopicId, PartitionIndex),
    /// The records of a partition that only backups need.
    Copies(TopicId, PartitionIndex),
}

/// What an object holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Chunk,
    Page,
    Manifest,
    Backup,
    /// A backup that lacks some partitions. Older releases ignore its name.
    Partial,
}

/// The name of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Name {
    pub directory: Directory,
    pub kind: Kind,
    pub number: i64,
    pub generation: u64,
    pub nonce: u64,
}

impl Directory {
    /// The top-level directories that hold records.
    pub(crate) const ROOTS: [&str; 2] = ["tier", "copies"];

    /// The partition whose records the directory holds.
    pub const fn partition(self) -> Option<(TopicId, PartitionIndex)> {
        match self {
            Self::Backups => None,
            Self::Tier(topic, index) | Self::Copies(topic, index) => Some((topic, index)),
        }
    }

    pub const fn name(self, kind: Kind, object: &ObjectRef) -> Name {
        Name {
            directory: self,
            kind,
            number: object.number,
            generation: object.generation,
            nonce: object.nonce,
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let Some((root, rest)) = text.split_once('/') else {
            return Some(Self::Backups);
        };
        let (topic, partition) = rest.split_once('/')?;
        let of = if root == "tier" {
            Self::Tier
        } else {
            Self::Copies
        };
        Some(of(
            TopicId::new(Uuid::try_parse(topic).ok()?),
            PartitionIndex::from_wire(partition.parse().ok()?)?,
        ))
    }
}

impl fmt::Display for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Backups => f.write_str("backups"),
            Self::Tier(topic, partition) => write!(f, "tier/{}/{partition}", topic.uuid().simple()),
            Self::Copies(topic, partition) => {
                write!(f, "copies/{}/{partition}", topic.uuid().simple())
            }
        }
    }
}

impl Kind {
    const fn extension(self) -> &'static str {
        match self {
            Self::Chunk => "chunk",
            Self::Page => "page",
            Self::Manifest => "manifest",
            Self::Backup => "backup",
            Self::Partial => "partial",
        }
    }
}

impl Name {
    /// Parses an object's name. Returns `None` unless ottla would write exactly this name.
    pub fn parse(text: &str) -> Option<Self> {
        let (directory, file) = text.rsplit_once('/')?;
        let (stem, extension) = file.split_once('.')?;
        let mut parts = stem.split('-');
        let name = Self {
            directory: Directory::parse(directory)?,
            kind: [
                Kind::Chunk,
                Kind::Page,
                Kind::Manifest,
                Kind::Backup,
                Kind::Partial,
            ]
            .into_iter()
            .find(|it| it.extension() == extension)?,
            number: parts.next()?.parse().ok()?,
            generation: parts.next()?.parse().ok()?,
            nonce: u64::from_str_radix(parts.next()?, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
    }

    /// A reference to the object of this name that holds `bytes`.
    pub(crate) fn holding(&self, bytes: &[u8]) -> ObjectRef {
        ObjectRef {
            number: self.number,
            generation: self.generation,
            nonce: self.nonce,
            size: bytes.len() as u64,
            checksum: crc32fast::hash(bytes),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            directory,
            kind,
            number,
            generation,
            nonce,
        } = self;
        write!(
            f,
            "{directory}/{number:020}-{generation}-{nonce:016x}.{}",
            kind.extension()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sweep deletes only objects whose names parse, so the name of a foreign file must never
    /// parse.
    #[test]
    fn only_own_names_parse() {
        let own =
            "tier/0123456789abcdef0123456789abcdef/7/00000000000000000042-3-00000000000000ff.chunk";
        let name = Name::parse(own).unwrap();
        assert_eq!(
            (name.kind, name.number, name.generation, name.nonce),
            (Kind::Chunk, 42, 3, 255)
        );
        for (from, to) in [
            ("tier", "other"),
            ("/7/", "/07/"),
            ("ff.", "FF."),
            ("chunk", "chunk.bak"),
            ("-3-", "-+3-"),
        ] {
            assert_eq!(Name::parse(&own.replace(from, to)), None, "{to}");
        }
    }
}
