//! Caches a connection's last fetch, for clients that do not use fetch sessions.
//!
//! Such a client, for example librdkafka, lists all its partitions in every request. With the
//! cache, the broker can still skip the partitions that have not changed. All connections share one
//! memory limit, and a fetch that does not fit is served without the cache.

use std::cell::RefCell;
use std::sync::Arc;

use ottla_platform::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{PARTITION_OVERHEAD_BYTES, Session, SessionAsk, Visit};

/// The memory limit for the cached fetch requests of all connections together.
const TOTAL_BYTES_MAX: usize = 64 << 20;
/// The memory limit for one connection's cached fetch request, enough for about 50 000 partitions.
const CACHED_BYTES_PER_CONNECTION_MAX: usize = TOTAL_BYTES_MAX / 4;

/// The node's remaining memory for caching each connection's last fetch request. One permit stands
/// for one byte.
#[derive(Debug)]
pub(crate) struct LastFetchCacheBudget(Arc<Semaphore>);

impl Default for LastFetchCacheBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(TOTAL_BYTES_MAX)))
    }
}

/// Caches the partitions of a connection's last full fetch. The permit reserves the cache's memory
/// in the [`LastFetchCacheBudget`].
#[derive(Debug, Default)]
pub(crate) struct LastFetchCache(RefCell<Option<(Arc<Mutex<Session>>, OwnedSemaphorePermit)>>);

/// A clone starts with an empty cache, because the cache's share of the memory budget cannot be
/// duplicated.
impl Clone for LastFetchCache {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl LastFetchCache {
    /// Starts a full fetch request, and reuses the partition state cached from the previous fetch.
    /// If that fetch is still using the state, this one starts with an empty state.
    pub(crate) fn start_full_fetch(&self, room: &LastFetchCacheBudget, ask: &SessionAsk) -> Visit {
        let mut last = self.0.borrow_mut();
        // Discard the cache if it is over 4 times as large as this request needs, because
        // `Partitions` does not shrink by itself.
        let fitting = (ask.partitions.len() * PARTITION_OVERHEAD_BYTES).saturating_mul(4);
        let unused = last.take().filter(|(session, share)| {
            Arc::strong_count(session) == 1 && share.num_permits() <= fitting
        });
        let (session, share) = unused.unzip();
        let (visit, size) = Visit::for_full_request(session.unwrap_or_default(), ask);
        let share = share.filter(|share| share.num_permits() == size);
        let share = share.or_else(|| {
            let size = u32::try_from(size)
                .ok()
                .filter(|_| size <= CACHED_BYTES_PER_CONNECTION_MAX)?;
            room.0.clone().try_acquire_many_owned(size).ok()
        });
        *last = share.map(|share| (visit.session.clone(), share));
        visit
    }

    /// Empties the cache if it holds the partition state that the fetch `visit` uses. Called when a
    /// fetch session takes over that state.
    pub(crate) fn forget(&self, visit: &Visit) {
        let mut last = self.0.borrow_mut();
        last.take_if(|(session, _)| Arc::ptr_eq(session, &visit.session));
    }
}

#[cfg(test)]
mod tests {

    use super::super::tests::session_request;
    use super::*;

    fn weak_reference_to_session(visit: Visit) -> std::sync::Weak<Mutex<Session>> {
        let Visit { session, .. } = visit;
        Arc::downgrade(&session)
    }

    #[test]
    fn a_last_fetch_is_cached_only_if_the_shared_budget_has_room() {
        let room = LastFetchCacheBudget(Arc::new(Semaphore::new(3 * PARTITION_OVERHEAD_BYTES)));
        let first = LastFetchCache::default();
        let second = LastFetchCache::default();
        let request = session_request(0, -1, &[0, 1]);
        let kept = weak_reference_to_session(first.start_full_fetch(&room, &request));
        assert!(kept.ptr_eq(&weak_reference_to_session(
            first.start_full_fetch(&room, &request)
        )));
        let refused = weak_reference_to_session(second.start_full_fetch(&room, &request));
        assert_eq!((kept.strong_count(), refused.strong_count()), (1, 0));
        drop(first);
        assert_eq!(
            weak_reference_to_session(second.start_full_fetch(&room, &request)).strong_count(),
            1
        );
    }

    #[test]
    fn fetching_far_fewer_partitions_frees_cache_memory() {
        let room = LastFetchCacheBudget::default();
        let last = LastFetchCache::default();
        last.start_full_fetch(&room, &session_request(0, -1, &[0, 1, 2, 3, 4]));
        last.start_full_fetch(&room, &session_request(0, -1, &[0]));
        assert_eq!(
            room.0.available_permits(),
            TOTAL_BYTES_MAX - PARTITION_OVERHEAD_BYTES
        );
    }

    #[test]
    fn concurrent_fetches_on_one_connection_keep_separate_partitions() {
        let room = LastFetchCacheBudget::default();
        let last = LastFetchCache::default();
        let first = last.start_full_fetch(&room, &session_request(0, -1, &[0, 1]));
        let second = last.start_full_fetch(&room, &session_request(0, -1, &[2]));
        let count = |visit: &Visit| visit.open().unwrap().partitions.count();
        assert_eq!((count(&first), count(&second)), (2, 1));
    }
}
