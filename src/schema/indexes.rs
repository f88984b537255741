//! What a producer should know about Protobuf's message indexes. This module is for ottla's own
//! parts, and may change in any release.

use crate::{Message, Parsed, Schema};

/// A warning, if some clients would not find this message by the indexes that [`Schema::encode`]
/// writes for it.
pub fn doubt(schema: &Schema, message: &Message) -> Option<String> {
    match &schema.parsed {
        Parsed::Protobuf(schema) => schema.doubt_about_indexes(message),
        _ => None,
    }
}
