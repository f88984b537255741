//! The registry as its log describes it, with the indexes that lookups need. Loading parses no
//! schema.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use ottla_coordinator::batch::UnreadableError;
use ottla_platform::sync::Mutex;
use ottla_schema::id::SchemaId;
use ottla_storage::LeaderEpoch;
use ottla_storage::batch::BatchView;
use serde_json::Value;
use uuid::Uuid;

use crate::content::Content;
use crate::entry::{Entry, Registration, Setting, in_default_context};
use crate::ids::Ids;
use crate::parsing::{Cache, Checksums};

/// Another registry may have compressed its batches.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// The unusable records that are remembered.
const UNUSABLE_MAX: usize = 10_000;
/// What a version or a setting costs in memory beside its texts, roughly.
const OVERHEAD_BYTES: usize = 512;

/// A subject and a version's number.
type Place = (Arc<str>, i32);

/// A schema, which all of its versions share.
#[derive(Debug)]
pub(crate) struct Stored {
    pub(crate) id: i32,
    pub(crate) guid: Uuid,
    pub(crate) content: Content,
    /// These are known once a call has needed the schema parsed. They hold only for that
    /// [`Registry::generation`].
    checksums: Mutex<Option<(u64, Checksums)>>,
}

impl Stored {
    /// Whether a schema with these checksums is known to be another one.
    pub(crate) fn rules_out(&self, generation: u64, other: Checksums) -> bool {
        let known = *self.checksums.lock();
        known.is_some_and(|(learnt_in, own)| learnt_in == generation && !own.may_match(other))
    }

    pub(crate) fn remember(&self, generation: u64, checksums: Checksums) {
        *self.checksums.lock() = Some((generation, checksums));
    }
}

/// One version of a subject.
#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) subject: Arc<str>,
    pub(crate) number: i32,
    pub(crate) is_deleted: bool,
    pub(crate) schema: Arc<Stored>,
}

impl Version {
    fn place(&self) -> Place {
        (self.subject.clone(), self.number)
    }

    fn links(&self) -> impl Iterator<Item = (Place, Place)> {
        let references = self.schema.content.references.iter();
        references.filter_map(|it| {
            Some((
                (in_default_context(&it.subject)?.into(), it.version),
                self.place(),
            ))
        })
    }

    fn size(&self) -> usize {
        let content = &self.schema.content;
        let references = content
            .references
            .iter()
            .map(|it| OVERHEAD_BYTES + it.name.len() + it.subject.len());
        OVERHEAD_BYTES
            + self.subject.len()
            + content.text.len()
            + content.annotations.size()
            + references.sum::<usize>()
    }
}

/// What the metrics and the health check show of the registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub subjects: usize,
    pub versions: usize,
    /// Why some schemas of the topic are not served.
    pub trouble: Option<String>,
}

/// All subjects, schemas and settings.
#[derive(Debug, Default)]
pub struct Registry {
    /// No list is empty, and each is sorted by number.
    subjects: BTreeMap<Arc<str>, Vec<Version>>,
    by_id: BTreeSet<(i32, Place)>,
    by_guid: BTreeSet<(Uuid, Place)>,
    /// Each referenced version, with a version that refers to it.
    links: BTreeSet<(Place, Place)>,
    settings: BTreeMap<(Setting, Option<String>), Value>,
    pub(crate) ids: Ids,
    /// The ids that another registry has given to different schemas.
    ambiguous: BTreeSet<i32>,
    /// The reasons, by the checksums of the records' keys.
    unusable: BTreeMap<u32, String>,
    /// ottla's spelling of a key, with another spelling under which the topic has a value.
    spellings: BTreeSet<(String, String)>,
    size: usize,
    pub(crate) cache: Arc<Cache>,
    /// Rises whenever a referenced version is written, because another registry may have put a
    /// different schema there.
    pub(crate) generation: u64,
}

fn first_place() -> Place {
    (Arc::default(), i32::MIN)
}

impl Registry {
    /// Applies a batch of `_schemas`. A record that cannot be used is skipped, and the summary
    /// reports it.
    ///
    /// # Errors
    /// The batch does not consist of records.
    pub fn replay(&mut self, batch: &BatchView<'_>) -> Result<(), UnreadableError> {
        if batch.header().attributes().is_control() {
            return Ok(());
        }
        // `ottla log repair --skip-lost` puts an empty batch in the place of lost records.
        if batch.header().record_count() == 0 {
            self.ids.mark_doubtful();
        }
        let leader_epoch = batch.header().leader_epoch().map_or(0, LeaderEpoch::get);
        for record in &batch.records(BATCH_BYTES_MAX)? {
            let record = record?;
            let Some(key) = record.key else { continue };
            let checksum = crc32fast::hash(key);
            self.unusable.remove(&checksum);
            match Entry::decode(key, record.value) {
                Ok(Some(entry)) => {
                    self.note_spelling(entry.key(), key, record.value.is_some());
                    self.apply(entry, leader_epoch);
                }
                Err(reason) if record.value.is_some() => {
                    self.ids.mark_doubtful();
                    if self.unusable.len() < UNUSABLE_MAX {
                        self.unusable
                            .insert(checksum, format!("offset {}: {reason:.200}", record.offset));
                    }
                }
                Ok(None) | Err(_) => {}
            }
        }
        Ok(())
    }

    fn note_spelling(&mut self, own: String, found: &[u8], has_value: bool) {
        if own.as_bytes() == found {
            return;
        }
        let pair = (own, String::from_utf8_lossy(found).into_owned());
        if has_value {
            self.spellings.insert(pair);
        } else {
            self.spellings.remove(&pair);
        }
    }

    /// The keys and values to write. Each spelling of a key needs its own tombstone, or compaction
    /// would bring its value back.
    pub(crate) fn records(&self, entries: &[Entry]) -> Vec<(String, Option<String>)> {
        let mut records = Vec::new();
        for entry in entries {
            let key = entry.key();
            let value = entry.value();
            if value.is_none() {
                let from = self.spellings.range((key.clone(), String::new())..);
                let others = from.take_while(|(own, _)| *own == key);
                records.extend(others.map(|(_, other)| (other.clone(), None)));
            }
            records.push((key, value));
        }
        records
    }

    fn apply(&mut self, entry: Entry, leader_epoch: i32) {
        match entry {
            Entry::Version(subject, number, registration) => {
                self.remove(&subject, number);
                if let Some(registration) = registration {
                    self.insert(&subject, number, registration);
                }
            }
            Entry::Setting(kind, subject, Some(value)) => {
                self.settings.insert((kind, subject), value);
            }
            Entry::Setting(kind, subject, None) => drop(self.settings.remove(&(kind, subject))),
            Entry::DeleteSubject(subject, last) => {
                for version in self.subjects.get_mut(&*subject).into_iter().flatten() {
                    version.is_deleted |= version.number <= last;
                }
            }
            Entry::ClearSubject(subject) => {
                let versions = self
                    .subjects(subject.as_deref().unwrap_or_default())
                    .flatten();
                let cleared = versions.filter(|it| {
                    it.is_deleted && subject.as_ref().is_none_or(|name| **name == *it.subject)
                });
                for (subject, number) in cleared.map(Version::place).collect::<Vec<_>>() {
                    self.remove(&subject, number);
                }
            }
            Entry::HighestId(id) => self.ids.mark_recorded(id, leader_epoch),
            Entry::RetiredId(id, digest) => {
                self.ids.retired.insert(id, digest);
            }
        }
    }

    fn insert(
        &mut self,
        subject: &str,
        number: i32,
        Registration {
            id,
            guid,
            content,
            is_deleted,
        }: Registration,
    ) {
        self.ids.mark_used(id);
        let known = self.with_number(id).next().map(|it| it.schema.clone());
        if known.as_ref().is_some_and(|it| it.content != content) {
            self.ambiguous.insert(id);
        }
        let known = known.filter(|it| it.content == content && it.guid == guid);
        let version = Version {
            subject: self
                .versions(subject)
                .first()
                .map_or_else(|| subject.into(), |it| it.subject.clone()),
            number,
            is_deleted,
            schema: known.unwrap_or_else(|| {
                Arc::new(Stored {
                    id,
                    guid,
                    content,
                    checksums: Mutex::default(),
                })
            }),
        };
        if self.referrers(&version).next().is_some() {
            self.generation += 1;
        }
        self.by_id.insert((id, version.place()));
        self.by_guid.insert((guid, version.place()));
        self.links.extend(version.links());
        self.size += version.size();
        let versions = self
            .subjects
            .entry(version.subject.clone())
            .or_insert_with(|| Vec::with_capacity(1));
        versions.insert(versions.partition_point(|it| it.number < number), version);
    }

    fn remove(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else {
            return;
        };
        let Ok(at) = versions.binary_search_by_key(&number, |it| it.number) else {
            return;
        };
        let version = versions.remove(at);
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        let id = version.schema.id;
        self.by_id.remove(&(id, version.place()));
        self.by_guid.remove(&(version.schema.guid, version.place()));
        for link in version.links() {
            self.links.remove(&link);
        }
        self.size -= version.size();
        let contents = || self.with_number(id).map(|it| &it.schema.content);
        if self.is_ambiguous(id)
            && contents()
                .zip(contents().skip(1))
                .all(|(one, next)| one == next)
        {
            self.ambiguous.remove(&id);
        }
    }

    /// The versions of each subject that begins with `prefix`. Here and below, softly deleted
    /// versions are included.
    pub(crate) fn subjects(&self, prefix: &str) -> impl Iterator<Item = &[Version]> {
        let from = self
            .subjects
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(move |(name, _)| name.starts_with(prefix))
            .map(|(_, it)| it.as_slice())
    }

    pub(crate) fn versions(&self, subject: &str) -> &[Version] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        let versions = self.versions(subject);
        versions.get(
            versions
                .binary_search_by_key(&number, |it| it.number)
                .ok()?,
        )
    }

    fn indexed<'a, K: Ord + Clone>(
        &'a self,
        index: &'a BTreeSet<(K, Place)>,
        key: K,
    ) -> impl Iterator<Item = &'a Version> + use<'a, K> {
        let from = index.range((key.clone(), first_place())..);
        from.take_while(move |(other, _)| *other == key)
            .filter_map(|(_, (subject, number))| self.version(subject, *number))
    }

    pub(crate) fn with_number(&self, id: i32) -> impl Iterator<Item = &Version> {
        self.indexed(&self.by_id, id)
    }

    pub(crate) fn with_id(&self, id: SchemaId) -> Box<dyn Iterator<Item = &Version> + '_> {
        match id {
            SchemaId::Number(id) => Box::new(self.with_number(id)),
            SchemaId::Guid(guid) => Box::new(self.indexed(&self.by_guid, Uuid::from_bytes(guid))),
        }
    }

    pub(crate) fn referrers(&self, version: &Version) -> impl Iterator<Item = &Version> {
        self.indexed(&self.links, version.place())
    }

    pub(crate) fn is_ambiguous(&self, id: i32) -> bool {
        self.ambiguous.contains(&id)
    }

    /// A subject's own setting, or the registry's.
    pub(crate) fn setting(&self, kind: Setting, subject: Option<&str>) -> Option<&Value> {
        self.settings.get(&(kind, subject.map(str::to_owned)))
    }

    /// Roughly the bytes that the registry takes in memory.
    pub(crate) fn size(&self) -> usize {
        self.size + self.settings.len() * 2 * OVERHEAD_BYTES
    }

    pub(crate) fn summary(&self) -> Summary {
        let unusable = self.unusable.values().next().map(|first| {
            format!(
                "the schema registry skips {} of the records in _schemas, such as the one at \
                 {first}",
                self.unusable.len()
            )
        });
        let ambiguous = self.ambiguous.first().map(|id| {
            format!(
                "_schemas has different schemas with the id {id}, so the registry serves that id \
                 only together with a subject"
            )
        });
        Summary {
            subjects: self.subjects.len(),
            versions: self.by_id.len(),
            trouble: ambiguous.or(unusable),
        }
    }

    /// The id, subject and number of each version that `other` neither has nor has deleted.
    pub fn missing_in<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (i32, &'a str, i32)> {
        let is_known = |own: &Version| {
            let Stored { id, content, .. } = &*own.schema;
            other
                .versions(&own.subject)
                .iter()
                .any(|it| it.schema.id == *id && it.schema.content == *content)
                || other.ids.retired.get(id) == Some(&content.digest())
        };
        self.subjects("")
            .flatten()
            .filter(move |it| !is_known(it))
            .map(|it| (it.schema.id, &*it.subject, it.number))
    }
}
