//! Matches records by their decoded keys and values, and counts the undecodable records that might
//! have matched.

use anyhow::Result;
use ottla_cli_base::embedded;
use ottla_encoding::registry::Registry;
use ottla_schema::id::SchemaId;
use serde::Serialize;

use super::filter::Filter;
use crate::consume::decoding::{Cache, Pasted, Reading, Side, fetch};
use crate::consume::format::Shown;

#[derive(Debug, Serialize)]
pub(super) struct Undecoded {
    pub(super) records: u64,
    /// The decoding error of the first such record.
    pub(super) reason: String,
}

pub(super) struct Decoder {
    registry: Registry,
    cache: Cache,
    /// Only the console has this.
    pasted: Option<Pasted>,
    pub(super) undecoded: Option<Undecoded>,
}

impl Decoder {
    pub(super) fn new(registry: Registry) -> Result<Self> {
        let pasted = embedded::input()
            .as_deref()
            .map(Pasted::parse)
            .transpose()?;
        Ok(Self {
            registry,
            cache: Cache::default(),
            pasted,
            undecoded: None,
        })
    }

    /// Fetches a schema, and returns whether the registry is usable.
    pub(super) async fn load(&mut self, id: SchemaId) -> bool {
        let entry = fetch(&mut self.registry, id).await;
        let is_usable = !entry.is_outage;
        self.cache.insert(id, entry);
        is_usable
    }

    /// Returns the registry, if any record has had a schema id.
    pub(super) fn used_registry(&self) -> Option<&Registry> {
        (!self.cache.is_empty()).then_some(&self.registry)
    }

    /// Returns the key and the value if the record matches, or the id that has to be loaded first.
    pub(super) fn judge(
        &mut self,
        record: &Shown<'_>,
        filter: &mut Filter,
    ) -> Result<Option<[Reading; 2]>, SchemaId> {
        if !filter.has_headers(record) {
            return Ok(None);
        }
        let key = self.read(record, Side::Key)?;
        let problem = if filter.has_key(record, key.json.as_ref()) {
            let value = self.read(record, Side::Value)?;
            if filter.has_content(record, &key, &value) {
                return Ok(Some([key, value]));
            }
            value
                .problem
                .or_else(|| key.problem.filter(|_| filter.wants_text()))
        } else {
            key.problem
        };
        if let Some(reason) = problem {
            self.undecoded
                .get_or_insert(Undecoded { records: 0, reason })
                .records += 1;
        }
        Ok(None)
    }

    fn read(&self, record: &Shown<'_>, side: Side) -> Result<Reading, SchemaId> {
        let reading = self.cache.read(record, side)?;
        Ok(match &self.pasted {
            Some(pasted) => pasted.complete(reading, record, side),
            None => reading,
        })
    }
}
