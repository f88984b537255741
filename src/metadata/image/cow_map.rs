//! An ordered map whose clones share their content.
//!
//! - The sorted entries are split into chunks. Each chunk is behind an `Arc`, and so is the list of
//!   chunks. A clone copies one pointer.
//! - The first change after a clone copies the list and one chunk. With 100 000 entries this takes
//!   microseconds, whereas cloning a `BTreeMap` takes milliseconds.
//! - No chunk is empty or longer than [`CHUNK_ENTRIES_MAX`].

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

const CHUNK_ENTRIES_MAX: usize = 64;

type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// An ordered copy-on-write map.
#[derive(Clone, Debug)]
pub struct CowMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

/// One difference between two maps.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change<'a, K, V> {
    /// Only the newer map has the key.
    Added(&'a K, &'a V),
    /// Only the older map has the key.
    Removed(&'a K, &'a V),
    /// The key's value has changed. The old value comes before the new one.
    Changed(&'a K, &'a V, &'a V),
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        Self {
            chunks: Arc::default(),
            len: 0,
        }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for CowMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        let ours = self.chunks.iter().flat_map(|chunk| chunk.iter());
        let theirs = other.chunks.iter().flat_map(|chunk| chunk.iter());
        Arc::ptr_eq(&self.chunks, &other.chunks) || (self.len == other.len && ours.eq(theirs))
    }
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// The value of `key`.
    pub fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let chunk = self.chunks.get(self.chunk_index_for(key)?)?;
        let at = chunk.binary_search_by(|(k, _)| k.borrow().cmp(key)).ok()?;
        chunk.get(at).map(|(_, value)| value)
    }

    /// A mutable reference to the value of `key`. Copies the value's chunk first if another map
    /// shares it.
    pub(crate) fn find_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let at = self.chunk_index_for(key)?;
        let chunk = Arc::make_mut(&mut self.chunks).get_mut(at)?;
        let found = chunk.binary_search_by(|(k, _)| k.borrow().cmp(key)).ok()?;
        Arc::make_mut(chunk).get_mut(found).map(|(_, value)| value)
    }

    /// Sets the value of `key` and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let Some(at) = self.chunk_index_for(&key) else {
            self.chunks = Arc::new(vec![Arc::new(vec![(key, value)])]);
            self.len = 1;
            return None;
        };
        let chunks = Arc::make_mut(&mut self.chunks);
        let chunk = chunks.get_mut(at).map(Arc::make_mut)?;
        match chunk.binary_search_by(|(k, _)| k.cmp(&key)) {
            Ok(found) => {
                let slot = chunk.get_mut(found)?;
                Some(std::mem::replace(&mut slot.1, value))
            }
            Err(gap) => {
                chunk.insert(gap, (key, value));
                self.len += 1;
                if chunk.len() > CHUNK_ENTRIES_MAX {
                    // Split the chunk. If the new key went at the chunk's end, leave the left part
                    // full instead of halving it. Keys usually arrive in ascending order, so that
                    // part is unlikely to get more.
                    let is_append = gap + 1 == chunk.len();
                    let cut = if is_append {
                        CHUNK_ENTRIES_MAX
                    } else {
                        CHUNK_ENTRIES_MAX / 2
                    };
                    let right = chunk.split_off(cut);
                    chunks.insert(at + 1, Arc::new(right));
                }
                None
            }
        }
    }

    /// Removes `key` and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let at = self.chunk_index_for(key)?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let chunk = chunks.get_mut(at)?;
        let found = chunk.binary_search_by(|(k, _)| k.borrow().cmp(key)).ok()?;
        let (_, value) = Arc::make_mut(chunk).remove(found);
        if chunk.is_empty() {
            chunks.remove(at);
        }
        self.len -= 1;
        Some(value)
    }

    /// Every entry, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.chunks
            .iter()
            .flat_map(|chunk| chunk.iter())
            .map(|(key, value)| (key, value))
    }

    /// Every entry whose key is at least `key`.
    pub(crate) fn iter_from<'a, Q: Ord + ?Sized>(
        &'a self,
        key: &Q,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, Q, K, V>
    where
        K: Borrow<Q>,
    {
        let first = self.chunk_index_for(key).unwrap_or(0);
        let skip = self
            .chunks
            .get(first)
            .map_or(0, |chunk| chunk.partition_point(|(k, _)| k.borrow() < key));
        let chunks = self
            .chunks
            .iter()
            .skip(first)
            .flat_map(|chunk| chunk.iter());
        chunks.skip(skip).map(|(key, value)| (key, value))
    }

    /// Returns the changes from `self` to `newer`. `is_same` decides whether a value is unchanged.
    /// It is not called for entries in chunks that both maps share, because those cannot differ.
    pub(crate) fn diff<'a>(
        &'a self,
        newer: &'a Self,
        is_same: impl Fn(&V, &V) -> bool,
    ) -> Vec<Change<'a, K, V>> {
        let mut changes = Vec::new();
        if Arc::ptr_eq(&self.chunks, &newer.chunks) {
            return changes;
        }
        let mut old = Cursor::new(&self.chunks);
        let mut new = Cursor::new(&newer.chunks);
        loop {
            if old.skip_shared_chunk(&mut new) {
                continue;
            }
            match (old.peek(), new.peek()) {
                (None, None) => return changes,
                (Some((key, value)), None) => {
                    changes.push(Change::Removed(key, value));
                    old.advance();
                }
                (None, Some((key, value))) => {
                    changes.push(Change::Added(key, value));
                    new.advance();
                }
                (Some((old_key, was)), Some((new_key, is))) => match old_key.cmp(new_key) {
                    Ordering::Less => {
                        changes.push(Change::Removed(old_key, was));
                        old.advance();
                    }
                    Ordering::Greater => {
                        changes.push(Change::Added(new_key, is));
                        new.advance();
                    }
                    Ordering::Equal => {
                        if !is_same(was, is) {
                            changes.push(Change::Changed(new_key, was, is));
                        }
                        old.advance();
                        new.advance();
                    }
                },
            }
        }
    }

    /// The index of the chunk in which `key` belongs, or `None` if the map is empty.
    fn chunk_index_for<Q: Ord + ?Sized>(&self, key: &Q) -> Option<usize>
    where
        K: Borrow<Q>,
    {
        if self.chunks.is_empty() {
            return None;
        }
        let starts_at_or_below = |chunk: &Chunk<K, V>| {
            chunk
                .first()
                .is_some_and(|(first, _)| first.borrow() <= key)
        };
        Some(
            self.chunks
                .partition_point(starts_at_or_below)
                .saturating_sub(1),
        )
    }
}

/// A position in a list of chunks.
struct Cursor<'a, K, V> {
    chunks: &'a [Chunk<K, V>],
    chunk: usize,
    entry: usize,
}

impl<'a, K, V> Cursor<'a, K, V> {
    const fn new(chunks: &'a [Chunk<K, V>]) -> Self {
        Self {
            chunks,
            chunk: 0,
            entry: 0,
        }
    }

    fn peek(&self) -> Option<(&'a K, &'a V)> {
        let (key, value) = self.chunks.get(self.chunk)?.get(self.entry)?;
        Some((key, value))
    }

    fn advance(&mut self) {
        self.entry += 1;
        if self
            .chunks
            .get(self.chunk)
            .is_none_or(|chunk| self.entry >= chunk.len())
        {
            self.chunk += 1;
            self.entry = 0;
        }
    }

    /// If both cursors are at the start of the same shared chunk, moves both past it and returns
    /// true.
    fn skip_shared_chunk(&mut self, other: &mut Self) -> bool {
        let (Some(ours), Some(theirs)) =
            (self.chunks.get(self.chunk), other.chunks.get(other.chunk))
        else {
            return false;
        };
        let is_shared = self.entry == 0 && other.entry == 0 && Arc::ptr_eq(ours, theirs);
        if is_shared {
            self.chunk += 1;
            other.chunk += 1;
        }
        is_shared
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn arbitrary_changes() -> impl Strategy<Value = Vec<(u16, Option<u8>)>> {
        prop::collection::vec(
            (0_u16..300, prop::option::weighted(0.7, any::<u8>())),
            0..400,
        )
    }

    fn apply_to_map_and_model(
        map: &mut CowMap<u16, u8>,
        model: &mut BTreeMap<u16, u8>,
        changes: &[(u16, Option<u8>)],
    ) {
        for (key, value) in changes {
            match value {
                Some(value) => assert_eq!(map.insert(*key, *value), model.insert(*key, *value)),
                None => assert_eq!(map.remove(key), model.remove(key)),
            }
        }
    }

    proptest! {
        #[test]
        fn a_cow_map_behaves_like_a_btree_map(before in arbitrary_changes(), after in arbitrary_changes(), probe in 0_u16..310) {
            let mut map = CowMap::default();
            let mut model = BTreeMap::new();
            apply_to_map_and_model(&mut map, &mut model, &before);
            let old_map = map.clone();
            let old_model = model.clone();
            apply_to_map_and_model(&mut map, &mut model, &after);
            prop_assert!(map.iter().eq(model.iter()));
            prop_assert!(old_map.iter().eq(old_model.iter()), "a clone changed");
            prop_assert_eq!(map.len(), model.len());
            prop_assert_eq!(map.find(&probe), model.get(&probe));
            prop_assert!(map.iter_from(&probe).eq(model.range(probe..)));
            prop_assert!(map.chunks.iter().all(|chunk| (1..=CHUNK_ENTRIES_MAX).contains(&chunk.len())));
        }

        #[test]
        fn applying_the_diff_yields_the_newer_map(before in arbitrary_changes(), after in arbitrary_changes()) {
            let mut map = CowMap::default();
            let mut model = BTreeMap::new();
            apply_to_map_and_model(&mut map, &mut model, &before);
            let old = map.clone();
            let old_model = model.clone();
            apply_to_map_and_model(&mut map, &mut model, &after);
            let mut replayed = old_model;
            for change in old.diff(&map, PartialEq::eq) {
                match change {
                    Change::Added(key, value) => {
                        prop_assert_eq!(replayed.insert(*key, *value), None);
                    }
                    Change::Removed(key, value) => {
                        prop_assert_eq!(replayed.remove(key), Some(*value));
                    }
                    Change::Changed(key, was, is) => {
                        prop_assert_ne!(was, is);
                        prop_assert_eq!(replayed.insert(*key, *is), Some(*was));
                    }
                }
            }
            prop_assert_eq!(replayed, model);
        }
    }
}
