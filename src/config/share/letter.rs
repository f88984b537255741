//! The texts in a dead letter, which the broker writes and `ottla group redrive` reads
//! (docs/formats/share-groups.md).

/// The last headers of every letter, as in Kafka. The record's own headers come before them.
pub const HEADERS: [&str; 6] = [
    "__dlq.errors.topic",
    "__dlq.errors.partition",
    "__dlq.errors.offset",
    "__dlq.errors.group",
    "__dlq.errors.delivery.count",
    "__dlq.errors.message",
];

/// The message has this sentence if the letter lacks the record's value because of its size.
pub const TOO_LARGE: &str = " The record is too large to be copied to this topic.";
/// The message has this sentence if the broker could not read the record.
pub const UNREADABLE: &str = " The record was deleted or is unreadable, so it is not copied.";
/// The message has this sentence if a copy would disclose the record.
pub const WITHHELD: &str =
    " The record is not copied, because somebody may read this topic but not its own.";
/// The message has this sentence if the letter's key is not the record's.
pub const KEY_ADDED: &str = " The broker added the key, because this topic is compacted.";
/// The message has this sentence if the letter has an empty value in place of null, which
/// compaction would treat as a deletion.
pub const VALUE_ADDED: &str = " The broker added the empty value, because this topic is compacted.";
