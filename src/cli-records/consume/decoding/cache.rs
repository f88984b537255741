//! Caches the schemas that a command has fetched, and the ids whose lookup failed. The oldest
//! entries are evicted first.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::message;
use ottla_encoding::registry::{Refusal, Registry};
use ottla_schema::id::SchemaId;
use ottla_schema::{Schema, exact};
use tokio::time::Instant;

use super::{Framed, Reading, Side};
use crate::consume::format::Shown;

const ENTRIES_MAX: usize = 2000;
/// This counts the text of the schemas; parsed, they take several times as much.
const BYTES_MAX: usize = 4 << 20;
/// How long a failed lookup is cached before the registry is asked again.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The outcome of asking for one id.
pub(crate) struct Entry {
    schema: Result<Schema, String>,
    decimal_fields: Arc<[String]>,
    bytes: usize,
    fetched_at: Instant,
    /// Whether the failure would be the same for every id.
    pub is_outage: bool,
}

impl Entry {
    fn is_fresh(&self) -> bool {
        self.schema.is_ok() || self.fetched_at.elapsed() < RETRY_AFTER
    }
}

pub(crate) async fn fetch(registry: &mut Registry, id: SchemaId) -> Entry {
    let fetched = match registry.by_id(id).await {
        Ok(stored) => registry
            .imports(&stored)
            .await
            .map(|imports| (imports.parse(&stored), imports.bytes)),
        Err(error) => Err(error),
    };
    let is_general =
        |it: &Refusal| !matches!(it.status, 403 | 404 | 422) || it.code == Refusal::DISABLED;
    let is_outage = fetched
        .as_ref()
        .is_err_and(|error| error.downcast_ref().is_none_or(is_general));
    let (schema, bytes) = fetched.unwrap_or_else(|error| (Err(error), 0));
    Entry {
        decimal_fields: schema.iter().flat_map(exact::decimal_fields).collect(),
        schema: schema.map_err(|error| format!("{:.500}", message(&error))),
        bytes,
        fetched_at: Instant::now(),
        is_outage,
    }
}

#[derive(Default)]
pub(crate) struct Cache {
    entries: HashMap<SchemaId, Entry>,
    order: VecDeque<SchemaId>,
    bytes: usize,
    outage: Option<Entry>,
}

impl Cache {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn insert(&mut self, id: SchemaId, entry: Entry) {
        if entry.is_outage {
            self.outage = Some(entry);
            return;
        }
        self.bytes += entry.bytes;
        match self.entries.insert(id, entry) {
            Some(old) => self.bytes -= old.bytes,
            None => self.order.push_back(id),
        }
        // One record may need two schemas, however large they are.
        while self.order.len() > ENTRIES_MAX || (self.order.len() > 2 && self.bytes > BYTES_MAX) {
            let oldest = self
                .order
                .pop_front()
                .and_then(|id| self.entries.remove(&id));
            self.bytes -= oldest.map_or(0, |it| it.bytes);
        }
    }

    /// Decodes a key or a value, or returns the id that has to be fetched first.
    pub(crate) fn read(&self, record: &Shown<'_>, side: Side) -> Result<Reading, SchemaId> {
        let Some(framed) = Framed::of(record, side) else {
            return Ok(Reading::default());
        };
        let id = framed.id;
        let mut known = self.entries.get(&id).into_iter().chain(&self.outage);
        let entry = known.find(|entry| entry.is_fresh()).ok_or(id)?;
        Ok(match &entry.schema {
            Ok(schema) => Reading {
                decimal_fields: Arc::clone(&entry.decimal_fields),
                ..Reading::new(Some(id), schema.format(), framed.decode(schema))
                    .with_numbers_of(framed.payload)
            },
            Err(reason) => Reading {
                id: Some(id),
                problem: Some(format!("schema {id} is not available: {reason}")),
                ..Reading::default()
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misses_and_large_schemas_do_not_accumulate() {
        for (bytes, kept) in [(0, ENTRIES_MAX), (BYTES_MAX / 10, 10), (BYTES_MAX * 2, 2)] {
            let mut cache = Cache::default();
            for id in 0..10_000 {
                let entry = Entry {
                    schema: Err(String::new()),
                    decimal_fields: Arc::default(),
                    bytes,
                    fetched_at: Instant::now(),
                    is_outage: false,
                };
                cache.insert(SchemaId::Number(id / 2), entry);
            }
            assert_eq!((cache.entries.len(), cache.order.len()), (kept, kept));
        }
    }
}
