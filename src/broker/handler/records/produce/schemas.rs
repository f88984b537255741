//! Checks the schema ids of a batch, for topics that require them. A null key or value needs no id.

use ottla_config::registry::Strategy;
use ottla_schema::id::{KEY_HEADER, SchemaId, VALUE_HEADER, split};
use ottla_storage::batch::Record;

use super::contents::ContentRefusal;
use crate::registry::admission;
use crate::request::context::Context;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::handler::produce::schemas";

const KEY_AND_VALUE_LABELS: [&str; 2] = ["key", "value"];
const SCHEMA_IDS_PER_BATCH_MAX: usize = 1000;

/// The subject name strategies for a topic's keys and values, in that order. `None` means that no
/// schema id is required.
pub(super) type SubjectNameStrategies = [Option<Strategy>; 2];

/// A schema id in a batch, with the index of the first record that uses it. `part` is "key" or
/// "value".
pub(super) struct UsedSchemaId {
    part: &'static str,
    strategy: Strategy,
    id: SchemaId,
    record: i32,
}

/// Logs a refusal, because librdkafka shows its user only the error code. Returns the message for
/// the client.
pub(super) fn announce(cx: &Context, topic: &str, reason: &str) -> String {
    tracing::warn!(
        target: LOG_TARGET,
        peer = %cx.connection.peer,
        client_id = cx.client_id.as_deref(),
        topic,
        reason,
        "rejected a batch for a topic that requires valid schema ids"
    );
    format!("The topic {topic} requires valid schema ids. {reason}")
}

/// Asks the schema registry whether the ids belong to the subjects of `topic`.
pub(super) async fn check_schema_ids(
    cx: &Context,
    topic: &str,
    found: Vec<UsedSchemaId>,
) -> Result<(), ContentRefusal> {
    for used in found {
        admission::check_schema_id(cx, topic, used.part, used.strategy, used.id)
            .await
            .map_err(|(code, reason)| ContentRefusal {
                code,
                record: (!code.is_retriable()).then_some(used.record),
                reason,
            })?;
    }
    Ok(())
}

pub(super) fn collect_schema_ids_of_record(
    found: &mut Vec<UsedSchemaId>,
    required: SubjectNameStrategies,
    record: &Record<'_>,
    index: i32,
) -> Result<(), ContentRefusal> {
    let parts = [(record.key, KEY_HEADER), (record.value, VALUE_HEADER)];
    for ((part, strategy), (bytes, header)) in
        KEY_AND_VALUE_LABELS.into_iter().zip(required).zip(parts)
    {
        let Some((strategy, bytes)) = strategy.zip(bytes) else {
            continue;
        };
        // Find the schema id as deserializers do. If the record has schema id headers, the last one
        // wins. Otherwise the id is at the start of the key or value.
        let header = record
            .headers
            .into_iter()
            .filter(|it| it.key == header.as_bytes())
            .last();
        let (id, _) = split(header.and_then(|it| it.value).unwrap_or(bytes)).ok_or_else(|| {
            ContentRefusal::invalid(
                Some(index),
                format!(
                    "The {part} has no schema id: write it with a schema registry's serializer."
                ),
            )
        })?;
        if !found.iter().any(|it| it.id == id && it.part == part) {
            found.push(UsedSchemaId {
                part,
                strategy,
                id,
                record: index,
            });
        }
    }
    if found.len() > SCHEMA_IDS_PER_BATCH_MAX {
        return Err(ContentRefusal::invalid(
            None,
            format!(
                "The batch has more than {SCHEMA_IDS_PER_BATCH_MAX} different ids: send smaller batches."
            ),
        ));
    }
    Ok(())
}
