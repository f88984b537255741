//! Decides which topics can lose acknowledged records when one machine loses power, and words the
//! warning of the tools that create them.

use crate::{Layers, TopicConfig};

/// With fewer replicas, `min.insync.replicas` defaults to 1, so one machine can have the only copy
/// of an acknowledged record.
const SAFE_REPLICAS_MIN: usize = 3;

/// Whether a topic with this many `replicas` and these `settings` is exposed to a power failure.
pub fn can_lose_records(replicas: usize, settings: &Layers<'_>) -> bool {
    replicas < SAFE_REPLICAS_MIN && !TopicConfig::resolve(settings).flush_on_ack
}

/// The warning for a list of such `topics`.
pub fn warning(topics: &str) -> String {
    format!(
        "a power failure can lose acknowledged records of {topics}, because there are fewer than \
         three replicas and writes do not wait for the disk. To prevent that, set \
         flush.on.ack=true for the topic, or for all topics with \
         `ottla broker config set flush.on.ack=true`."
    )
}
