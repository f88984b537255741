//! Tests of fetch sessions (KIP-227): epochs, topic ids, the contents of incremental responses, and
//! eviction.

use std::task::Waker;

use proptest::prelude::*;
use uuid::Uuid;

use super::*;

fn at_second(seconds: u64) -> MonoMillis {
    MonoMillis::from_millis(seconds * 1000)
}

pub(super) fn partition_key(partition: i32) -> PartitionKey {
    PartitionKey {
        topic: TopicKey::Id(TopicId::new(Uuid::from_u128(7))),
        partition,
    }
}

pub(super) fn fetch_params_at_offset(fetch_offset: i64) -> PartitionAsk {
    PartitionAsk {
        stream_id: 0,
        sent: None,
        fetch_offset,
        max_bytes: 100,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        log_start_offset: -1,
    }
}

pub(super) fn session_request(
    session_id: i32,
    session_epoch: i32,
    partitions: &[i32],
) -> SessionAsk {
    SessionAsk {
        grant: None,
        session_id,
        session_epoch,
        uses_topic_ids: true,
        is_follower: false,
        owner: None,
        partitions: partitions
            .iter()
            .map(|p| (partition_key(*p), fetch_params_at_offset(0)))
            .collect(),
        forgotten: Vec::new(),
    }
}

pub(super) fn result_without_records() -> PartitionAnswer {
    PartitionAnswer {
        is_diverging: false,
        sent: None,
        offsets: offsets(0, 5),
        is_at_end: true,
        has_records: false,
        has_error: false,
        must_be_named: false,
    }
}

fn offsets(log_start_offset: i64, high_watermark: i64) -> Offsets {
    Offsets {
        high_watermark,
        last_stable_offset: high_watermark,
        log_start_offset,
    }
}

fn sequential_ids() -> impl FnMut() -> u32 {
    let mut next = 0;
    move || {
        next += 2;
        next
    }
}

fn create_session(
    cache: &mut SessionCache,
    now: MonoMillis,
    ask: &SessionAsk,
    candidate: impl FnMut() -> u32,
) -> i32 {
    cache.create(None, now, ask, &Visit::first(ask), candidate)
}

/// Returns a cache with one session over `partitions`, and the session's id.
/// The client has received `result_without_records()` for each partition.
fn cache_with_session(partitions: &[i32]) -> (SessionCache, i32) {
    let mut cache = SessionCache::new(10);
    let first = session_request(0, 0, partitions);
    assert!(matches!(
        cache.admit(at_second(0), &first),
        Ok(Admission::Full)
    ));
    let visit = Visit::first(&first);
    for partition in partitions {
        store_answer(&visit, *partition, &result_without_records());
    }
    let id = cache.create(None, at_second(0), &first, &visit, sequential_ids());
    assert!(id > 0);
    (cache, id)
}

fn expect_incremental(result: Result<Admission, SessionError>) -> Visit {
    match result {
        Ok(Admission::Incremental(visit)) => visit,
        other => panic!("not admitted as incremental: {other:?}"),
    }
}

/// Returns (place in the session, partition index, fetch offset) for each partition that a fetch
/// would read. No partition is skipped as idle, because these tests never call `Partitions::begin`.
fn partitions_to_read(visit: &Visit) -> Vec<(Place, i32, i64)> {
    let find =
        |place, key: &PartitionKey, ask: &PartitionAsk| (place, key.partition, ask.fetch_offset);
    let mut session = visit.open().unwrap();
    session
        .partitions
        .find(&Viewpoint::default(), find, |_| None)
}

fn serving_order(visit: &Visit) -> Vec<i32> {
    partitions_to_read(visit)
        .into_iter()
        .map(|(_, at, _)| at)
        .collect()
}

/// Stores `answer` in the fetch session as the result of reading `partition`. Returns whether the
/// fetch response includes the partition.
fn store_answer(visit: &Visit, partition: i32, answer: &PartitionAnswer) -> bool {
    let found = partitions_to_read(visit)
        .into_iter()
        .find(|(_, at, _)| *at == partition);
    found.is_some_and(|(place, ..)| visit.open().unwrap().partitions.learn(place, answer))
}

#[test]
fn incremental_epochs_start_at_one_and_cannot_be_reused() {
    let (mut cache, id) = cache_with_session(&[0, 1]);
    assert_eq!(
        cache
            .admit(at_second(1), &session_request(id, 2, &[]))
            .unwrap_err(),
        SessionError::InvalidEpoch
    );
    expect_incremental(cache.admit(at_second(1), &session_request(id, 1, &[])));
    assert_eq!(
        cache
            .admit(at_second(1), &session_request(id, 1, &[]))
            .unwrap_err(),
        SessionError::InvalidEpoch
    );
    expect_incremental(cache.admit(at_second(1), &session_request(id, 2, &[])));
}

#[test]
fn the_epoch_wraps_to_one() {
    assert_eq!(epoch_after(i32::MAX), 1);
    assert_eq!(epoch_after(1), 2);
}

#[test]
fn an_unknown_session_is_refused() {
    let (mut cache, id) = cache_with_session(&[0]);
    assert_eq!(
        cache
            .admit(at_second(1), &session_request(id + 1, 1, &[]))
            .unwrap_err(),
        SessionError::IdNotFound
    );
    assert_eq!(
        cache
            .admit(at_second(1), &session_request(0, 1, &[]))
            .unwrap_err(),
        SessionError::IdNotFound
    );
}

#[test]
fn a_full_request_closes_the_session_that_it_names() {
    for session_epoch in [0, -1] {
        let (mut cache, id) = cache_with_session(&[0]);
        cache
            .admit(at_second(1), &session_request(id, session_epoch, &[0]))
            .unwrap();
        assert_eq!(
            cache
                .admit(at_second(1), &session_request(id, 1, &[]))
                .unwrap_err(),
            SessionError::IdNotFound
        );
    }
}

/// With access to a session, another principal could learn the session's topics, advance its epoch,
/// or close it.
#[test]
fn a_session_does_not_exist_for_another_principal() {
    let (mut cache, id) = cache_with_session(&[0]);
    let foreign = |epoch| SessionAsk {
        owner: Some("User:other".into()),
        ..session_request(id, epoch, &[])
    };
    assert_eq!(
        cache.admit(at_second(1), &foreign(1)).unwrap_err(),
        SessionError::IdNotFound
    );
    cache.admit(at_second(1), &foreign(FINAL_EPOCH)).unwrap();
    expect_incremental(cache.admit(at_second(1), &session_request(id, 1, &[])));
}

/// A session that uses topic ids must not switch to names. Otherwise it could go on fetching from a
/// topic that has been deleted and recreated under the same name (KIP-516).
#[test]
fn a_session_with_topic_ids_refuses_topic_names() {
    let (mut cache, id) = cache_with_session(&[0]);
    let by_name = SessionAsk {
        uses_topic_ids: false,
        ..session_request(id, 1, &[])
    };
    assert_eq!(
        cache.admit(at_second(1), &by_name).unwrap_err(),
        SessionError::TopicIdMode
    );
    expect_incremental(cache.admit(at_second(1), &session_request(id, 1, &[])));
}

#[test]
fn an_incremental_request_can_add_or_update_or_remove_partitions() {
    let (mut cache, id) = cache_with_session(&[0, 1]);
    let mut change = session_request(id, 1, &[2]);
    change
        .partitions
        .push((partition_key(1), fetch_params_at_offset(42)));
    change.forgotten.push(partition_key(0));
    let session = expect_incremental(cache.admit(at_second(1), &change));
    assert_eq!(serving_order(&session), [1, 2]);
    let offsets: Vec<_> = partitions_to_read(&session)
        .into_iter()
        .map(|(.., at)| at)
        .collect();
    assert_eq!(offsets, [42, 0]);
}

#[test]
fn a_session_that_becomes_empty_is_closed() {
    let (mut cache, id) = cache_with_session(&[0]);
    let forget = SessionAsk {
        forgotten: vec![partition_key(0)],
        ..session_request(id, 1, &[])
    };
    assert!(matches!(
        cache.admit(at_second(1), &forget),
        Ok(Admission::Sessionless)
    ));
    assert_eq!(
        cache
            .admit(at_second(1), &session_request(id, 2, &[]))
            .unwrap_err(),
        SessionError::IdNotFound
    );
}

#[test]
fn a_response_includes_only_changed_partitions() {
    let (mut cache, id) = cache_with_session(&[0]);
    let session = expect_incremental(cache.admit(at_second(1), &session_request(id, 1, &[])));
    assert!(!store_answer(&session, 0, &result_without_records()));
    let moved = PartitionAnswer {
        offsets: offsets(0, 6),
        ..result_without_records()
    };
    assert!(store_answer(&session, 0, &moved));
    assert!(!store_answer(&session, 0, &moved));
    let started = PartitionAnswer {
        offsets: offsets(3, 6),
        ..moved
    };
    assert!(store_answer(&session, 0, &started));
    assert!(store_answer(
        &session,
        0,
        &PartitionAnswer {
            must_be_named: true,
            ..started
        }
    ));
    assert!(!store_answer(&session, 0, &started));
}

/// A follower discards a response that arrives while its log is busy, and lists the partition again
/// in its next request. The leader must then resend the high watermark, even if it is unchanged.
#[test]
fn a_response_includes_a_requested_partition_even_if_unchanged() {
    let (mut cache, id) = cache_with_session(&[0, 1]);
    let session = expect_incremental(cache.admit(at_second(1), &session_request(id, 1, &[1])));
    assert!(!store_answer(&session, 0, &result_without_records()));
    assert!(store_answer(&session, 1, &result_without_records()));
}

#[test]
fn a_response_includes_a_partition_whose_error_has_cleared() {
    let (mut cache, id) = cache_with_session(&[0]);
    let session = expect_incremental(cache.admit(at_second(1), &session_request(id, 1, &[])));
    let error = PartitionAnswer {
        has_error: true,
        ..result_without_records()
    };
    assert!(store_answer(&session, 0, &error));
    assert!(
        store_answer(&session, 0, &result_without_records()),
        "same watermark as before the error"
    );
    assert!(!store_answer(&session, 0, &result_without_records()));
}

#[test]
fn partitions_that_returned_records_are_read_last_next_time() {
    let (mut cache, id) = cache_with_session(&[0, 1, 2]);
    let session = expect_incremental(cache.admit(at_second(1), &session_request(id, 1, &[])));
    store_answer(
        &session,
        0,
        &PartitionAnswer {
            has_records: true,
            ..result_without_records()
        },
    );
    assert_eq!(serving_order(&session), [1, 2, 0]);
}

#[test]
fn a_later_fetch_supersedes_an_unanswered_one() {
    let (mut cache, id) = cache_with_session(&[0]);
    let session = expect_incremental(cache.admit(at_second(1), &session_request(id, 1, &[])));
    assert!(session.open().is_some());
    expect_incremental(cache.admit(at_second(1), &session_request(id, 2, &[])));
    assert!(session.open().is_none());
}

#[derive(Debug, Default)]
struct WakeCounter(std::sync::atomic::AtomicUsize);

impl std::task::Wake for WakeCounter {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    }
}

/// Regression: a client could use unbounded memory by piling up waiting fetches, each of which
/// holds all partitions of its session. A waiting fetch must therefore end when the session gets
/// another fetch or is closed.
#[test]
fn a_waiting_fetch_is_woken_when_its_session_gets_another_fetch_or_is_closed() {
    let woken = Arc::new(WakeCounter::default());
    let waker = Waker::from(woken.clone());
    let count = || woken.0.load(std::sync::atomic::Ordering::Relaxed);
    let (mut cache, id) = cache_with_session(&[0]);
    let session = expect_incremental(cache.admit(at_second(1), &session_request(id, 1, &[])));
    let wait = |visit: &Visit| visit.open().unwrap().partitions.poll_news(1, &waker);
    assert!(wait(&session).is_pending());
    let next = expect_incremental(cache.admit(at_second(1), &session_request(id, 2, &[])));
    assert_eq!(count(), 1, "the next one has come");
    assert!(session.open().is_none());
    assert!(wait(&next).is_pending());
    cache
        .admit(at_second(1), &session_request(id, -1, &[]))
        .unwrap();
    assert_eq!(count(), 2, "the session is closed");
    assert!(next.open().unwrap().is_closed());
}

fn add_sessions(cache: &mut SessionCache, count: i32, partitions: &[i32], is_follower: bool) {
    for start in 0..count {
        let first = SessionAsk {
            is_follower,
            ..session_request(0, 0, partitions)
        };
        let candidate = u32::try_from(start + 1000).unwrap() * 2;
        assert!(create_session(cache, at_second(0), &first, || candidate) > 0);
    }
}

#[test]
fn a_full_cache_does_not_evict_recent_sessions_for_a_consumer() {
    let mut cache = SessionCache::new(3);
    add_sessions(&mut cache, 3, &[0], false);
    assert_eq!(
        create_session(
            &mut cache,
            at_second(60),
            &session_request(0, 0, &[0]),
            sequential_ids()
        ),
        0
    );
    assert_eq!(
        create_session(
            &mut cache,
            at_second(60),
            &session_request(0, 0, &[0, 1]),
            sequential_ids()
        ),
        0,
        "none is old yet"
    );
}

#[test]
fn a_full_cache_evicts_a_session_that_was_idle_for_two_minutes() {
    let mut cache = SessionCache::new(3);
    add_sessions(&mut cache, 3, &[0, 1, 2], true);
    assert!(
        create_session(
            &mut cache,
            at_second(121),
            &session_request(0, 0, &[0]),
            sequential_ids()
        ) > 0
    );
    assert_eq!(cache.slots.len(), 3);
}

#[test]
fn a_follower_evicts_a_consumers_session_but_not_the_reverse() {
    let mut cache = SessionCache::new(1);
    add_sessions(&mut cache, 1, &[0, 1, 2], false);
    let follower = SessionAsk {
        is_follower: true,
        ..session_request(0, 0, &[0])
    };
    assert!(create_session(&mut cache, at_second(1), &follower, sequential_ids()) > 0);
    assert_eq!(
        create_session(
            &mut cache,
            at_second(1),
            &session_request(0, 0, &[0, 1, 2, 3]),
            sequential_ids()
        ),
        0
    );
}

#[test]
fn a_cache_with_zero_capacity_creates_no_session() {
    let mut cache = SessionCache::new(0);
    assert_eq!(
        create_session(
            &mut cache,
            at_second(0),
            &session_request(0, 0, &[0]),
            sequential_ids()
        ),
        0
    );
}

/// A cache with room for `session` partitions per session, and `cache` partitions in total.
fn small_cache(session: usize, cache: usize) -> SessionCache {
    SessionCache::with_limits(Limits {
        slot_count: 3,
        session_bytes: session * PARTITION_OVERHEAD_BYTES,
        cache_bytes: cache * PARTITION_OVERHEAD_BYTES,
    })
}

/// Regression: only the number of sessions was limited. One client could exhaust the memory with
/// huge sessions of nonexistent partitions.
#[test]
fn a_session_that_would_be_too_large_is_not_created() {
    let mut cache = small_cache(2, 9);
    assert_eq!(
        create_session(
            &mut cache,
            at_second(0),
            &session_request(0, 0, &[0, 1, 2]),
            sequential_ids()
        ),
        0
    );
    assert!(
        create_session(
            &mut cache,
            at_second(0),
            &session_request(0, 0, &[0, 1]),
            sequential_ids()
        ) > 0
    );
    let mut named = session_request(0, 0, &[]);
    let topic = TopicKey::Name("n".repeat(2 * PARTITION_OVERHEAD_BYTES).into());
    let partition_0 = PartitionKey {
        topic,
        partition: 0,
    };
    named
        .partitions
        .push((partition_0, fetch_params_at_offset(0)));
    assert_eq!(
        create_session(&mut cache, at_second(0), &named, sequential_ids()),
        0,
        "long names count"
    );
}

#[test]
fn a_session_that_grows_too_large_is_closed() {
    let mut cache = small_cache(2, 9);
    let id = create_session(
        &mut cache,
        at_second(0),
        &session_request(0, 0, &[0]),
        sequential_ids(),
    );
    expect_incremental(cache.admit(at_second(0), &session_request(id, 1, &[0, 1])));
    expect_incremental(cache.admit(at_second(0), &session_request(id, 2, &[0, 1])));
    for epoch in [3, 4] {
        let refused = cache
            .admit(at_second(0), &session_request(id, epoch, &[2]))
            .unwrap_err();
        assert_eq!(refused, SessionError::IdNotFound);
    }
    assert!(cache.slots.is_empty());
}

#[test]
fn forgetting_a_partition_makes_room_for_another_in_the_session() {
    let mut cache = small_cache(2, 9);
    let id = create_session(
        &mut cache,
        at_second(0),
        &session_request(0, 0, &[0, 1]),
        sequential_ids(),
    );
    let mut forget = session_request(id, 1, &[]);
    forget.forgotten.push(partition_key(0));
    expect_incremental(cache.admit(at_second(0), &forget));
    let session = expect_incremental(cache.admit(at_second(0), &session_request(id, 2, &[2])));
    assert_eq!(serving_order(&session), [1, 2]);
}

#[test]
fn all_sessions_share_one_memory_limit() {
    let mut cache = small_cache(9, 4);
    let first = create_session(
        &mut cache,
        at_second(0),
        &session_request(0, 0, &[0, 1, 2]),
        sequential_ids(),
    );
    assert_eq!(
        create_session(
            &mut cache,
            at_second(60),
            &session_request(0, 0, &[0, 1]),
            sequential_ids()
        ),
        0
    );
    assert_eq!(
        cache
            .admit(at_second(60), &session_request(first, 1, &[3, 4]))
            .unwrap_err(),
        SessionError::IdNotFound,
        "nor may one that is there take more"
    );
    assert!(
        create_session(
            &mut cache,
            at_second(60),
            &session_request(0, 0, &[0, 1, 2]),
            sequential_ids()
        ) > 0
    );
    let after_two_minutes = create_session(
        &mut cache,
        at_second(181),
        &session_request(0, 0, &[0, 1]),
        sequential_ids(),
    );
    assert!(after_two_minutes > 0, "an idle one yields");
}

/// Regression: removing partitions from a fetch session did not free their memory, but the cache
/// counted that memory as freed.
#[test]
fn forgetting_partitions_does_not_lower_a_sessions_counted_memory() {
    let mut cache = small_cache(9, 4);
    let id = create_session(
        &mut cache,
        at_second(0),
        &session_request(0, 0, &[0, 1, 2]),
        sequential_ids(),
    );
    let mut forget = session_request(id, 1, &[]);
    forget.forgotten = vec![partition_key(0), partition_key(1)];
    expect_incremental(cache.admit(at_second(0), &forget));
    assert_eq!(
        create_session(
            &mut cache,
            at_second(0),
            &session_request(0, 0, &[0, 1]),
            sequential_ids()
        ),
        0
    );
}

#[test]
fn the_memory_limits_grow_with_the_brokers_replica_count() {
    let mut cache = SessionCache::new(3);
    cache.scale_memory_limits(1_000_000);
    assert!(cache.limits.session_bytes >= 1_000_000 * PARTITION_OVERHEAD_BYTES);
    assert!(cache.limits.cache_bytes >= 2 * cache.limits.session_bytes);
}

proptest! {
    /// After any sequence of requests, the cache is within its limits, and its recorded size is
    /// correct.
    #[test]
    fn the_cache_keeps_its_limits_and_a_correct_size_after_any_requests(
        steps in prop::collection::vec(
            (0_i32..6, -1_i32..4, prop::collection::vec(0_i32..5, 0..4), any::<bool>(), 0_u64..200),
            0..60,
        ),
    ) {
        let mut cache = small_cache(3, 5);
        let mut now = 0;
        let mut raw = 0_u32;
        for (id, session_epoch, partitions, records, wait) in steps {
            now += wait;
            let mut asked = session_request(id, session_epoch, &partitions);
            asked.forgotten = partitions.iter().filter(|p| *p % 2 == 0).map(|p| partition_key(*p)).collect();
            let answer = PartitionAnswer { has_records: records, ..result_without_records() };
            match cache.admit(at_second(now), &asked) {
                Ok(Admission::Full) => {
                    create_session(&mut cache, at_second(now), &asked, || { raw = (raw + 2) % 14; raw });
                }
                Ok(Admission::Incremental(session)) => {
                    for partition in partitions {
                        store_answer(&session, partition, &answer);
                    }
                }
                Ok(Admission::Sessionless) | Err(_) => {}
            }
            prop_assert!(cache.slots.len() <= 3);
            prop_assert!(cache.size <= 5 * PARTITION_OVERHEAD_BYTES);
            prop_assert_eq!(cache.size, cache.slots.values().map(|slot| slot.size).sum::<usize>());
            for slot in cache.slots.values() {
                let session = slot.session.lock();
                prop_assert!(session.partitions.count() <= 3);
                prop_assert_eq!(slot.size, session.partitions.memory_bytes());
            }
        }
    }
}

/// Creates sessions for the client `holder` until the cache refuses, and returns the number of
/// sessions created.
fn create_sessions_until_refused(
    cache: &mut SessionCache,
    holder: &Holder,
    now: MonoMillis,
) -> usize {
    let first = session_request(0, 0, &[0]);
    let create = |_: &usize| {
        cache.create(
            Some(holder),
            now,
            &first,
            &Visit::first(&first),
            sequential_ids(),
        ) != 0
    };
    (0..1000).take_while(create).count()
}

/// Consumers read correctly without a session, but `ottla doctor` failed once there were more of
/// them than slots.
#[test]
fn a_full_session_cache_is_no_problem() {
    let ledger = Arc::<ottla_telemetry::holdings::Holdings>::default();
    let holder = |name| ledger.holder("User:a", name, [127, 0, 0, 1].into());
    let mut cache = SessionCache::new(90);
    assert_eq!(
        create_sessions_until_refused(&mut cache, &holder("leak"), at_second(0)),
        90
    );
    assert_eq!(ledger.problems(), []);
    assert_eq!(
        create_sessions_until_refused(&mut cache, &holder("other"), at_second(121)),
        90,
        "idle sessions make room"
    );
    cache.close_idle_consumer_sessions(at_second(121 + 600));
    assert_eq!(ledger.total(Kind::Sessions).count, 90);
    cache.close_idle_consumer_sessions(at_second(121 + 601));
    assert_eq!(ledger.total(Kind::Sessions), Size::ZERO);
}
