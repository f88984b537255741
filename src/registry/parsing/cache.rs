//! The schemas that were used last, in their parsed form. The registry's thread never locks this
//! cache.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ottla_platform::sync::Mutex;

use super::Source;
use super::parsed::Parsed;
use crate::reply::Result;

/// Counts the bytes of texts. A parsed schema takes some tens of times as much memory as its text.
const BYTES_MAX: usize = 4 << 20;
/// What an entry counts beside its texts. Even a short Protobuf schema has a copy of each built-in
/// file that it imports.
const OVERHEAD_BYTES: usize = 16 << 10;

#[derive(Default)]
pub(crate) struct Cache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    /// If two sources have the same checksum, the later one replaces the earlier.
    by_checksum: BTreeMap<u32, Entry>,
    size: usize,
    /// Set if the node has too little memory for `BYTES_MAX`.
    lower_limit: Option<usize>,
    use_count: u64,
}

struct Entry {
    source: Source,
    parsed: Result<Arc<Parsed>>,
    last_use: u64,
}

impl Entry {
    fn size(&self) -> usize {
        let spelled_out = self.parsed.as_ref().map_or(0, |it| it.spelled_out_bytes);
        OVERHEAD_BYTES + self.source.size().max(spelled_out)
    }
}

impl Entries {
    fn remove(&mut self, checksum: u32) -> Option<Entry> {
        let entry = self.by_checksum.remove(&checksum)?;
        self.size -= entry.size();
        Some(entry)
    }

    fn remove_oldest(&mut self) -> Option<Entry> {
        let (checksum, _) = self.by_checksum.iter().min_by_key(|(_, it)| it.last_use)?;
        self.remove(*checksum)
    }
}

impl Cache {
    pub(super) fn limit_to(&self, text_bytes: usize) {
        self.0.lock().lower_limit = (text_bytes < BYTES_MAX).then_some(text_bytes);
    }

    pub(super) fn get(&self, source: &Source) -> Option<Result<Arc<Parsed>>> {
        let checksum = source.checksum();
        let entries = &mut *self.0.lock();
        let entry = entries.by_checksum.get_mut(&checksum)?;
        if entry.source != *source {
            return None;
        }
        entries.use_count += 1;
        entry.last_use = entries.use_count;
        Some(entry.parsed.clone())
    }

    pub(super) fn get_or_parse(&self, source: &Source) -> Result<Arc<Parsed>> {
        if let Some(parsed) = self.get(source) {
            return parsed;
        }
        let parsed = Parsed::new(source).map(Arc::new);
        // Freeing a large schema takes time, so it happens without the lock.
        drop(self.insert(source, parsed.clone()));
        parsed
    }

    /// Returns the entries that had to make room.
    fn insert(&self, source: &Source, parsed: Result<Arc<Parsed>>) -> Vec<Entry> {
        let checksum = source.checksum();
        let mut entries = self.0.lock();
        entries.use_count += 1;
        let entry = Entry {
            source: source.clone(),
            parsed,
            last_use: entries.use_count,
        };
        let mut removed = Vec::from_iter(entries.remove(checksum));
        while entries.size + entry.size() > entries.lower_limit.unwrap_or(BYTES_MAX)
            && let Some(oldest) = entries.remove_oldest()
        {
            removed.push(oldest);
        }
        entries.size += entry.size();
        entries.by_checksum.insert(checksum, entry);
        removed
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use ottla_schema::Format;

    use super::*;

    #[test]
    fn the_schema_that_was_unused_for_longest_makes_room() {
        // Four of these fit.
        let padding = " ".repeat(850_000);
        let sources = ["int", "long", "float", "double", "bytes"].map(|name| Source {
            format: Format::Avro,
            text: format!("\"{name}\"{padding}").into(),
            imports: Vec::new(),
        });
        let cache = Cache::default();
        for at in [0, 1, 2, 3, 0, 4] {
            assert!(cache.get_or_parse(&sources[at]).is_ok());
        }
        assert_eq!(
            sources.each_ref().map(|it| cache.get(it).is_some()),
            [true, false, true, true, true]
        );
        cache.limit_to(500_000);
        assert!(cache.get_or_parse(&sources[1]).is_ok());
        assert_eq!(
            sources.map(|it| cache.get(&it).is_some()),
            [false, true, false, false, false]
        );
    }

    /// Whether the first schema is still cached after all of them were used.
    fn keeps_first(format: Format, texts: &[String]) -> bool {
        let source = |text: &str| Source {
            format,
            text: text.into(),
            imports: Vec::new(),
        };
        let cache = Cache::default();
        for text in texts {
            assert!(cache.get_or_parse(&source(text)).is_ok());
        }
        cache.get(&source(&texts[0])).is_some()
    }

    /// The cache kept about 2000 of these, and each may hold a copy of `descriptor.proto`.
    #[test]
    fn few_short_schemas_are_kept() {
        let texts: Vec<_> = (0..300)
            .map(|number| format!("syntax = 'proto3'; message M{number} {{}}"))
            .collect();
        assert!(!keeps_first(Format::Protobuf, &texts));
    }

    /// Only the source counted, although a parsed schema repeats its namespace in each full name.
    #[test]
    fn full_names_count() {
        let namespace = "n".repeat(900);
        let messages: Vec<_> = (0..700).map(|it| format!("message M{it} {{}}")).collect();
        let messages = messages.concat();
        let fields: Vec<_> = (0..700)
            .map(|it| {
                format!(r#"{{"name":"f{it}","type":{{"type":"fixed","name":"F{it}","size":1}}}}"#)
            })
            .collect();
        let fields = fields.join(",");
        let protobuf =
            |number| format!("syntax = 'proto3'; package {namespace}{number}; {messages}");
        let avro = |number| {
            format!(r#"{{"type":"record","name":"{namespace}.R{number}","fields":[{fields}]}}"#)
        };
        let numbers = [1, 2, 3, 4, 5, 6, 7];
        assert!(!keeps_first(Format::Protobuf, &numbers.map(protobuf)));
        assert!(!keeps_first(Format::Avro, &numbers.map(avro)));
    }
}
