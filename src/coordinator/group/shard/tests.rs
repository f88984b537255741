//! Tests a shard of groups with simulated clients and a simulated log.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_config::GroupConfig;
use ottla_metadata::MetadataImage;
use ottla_storage::time::WallMillis;

use super::*;
use crate::group::request::{
    Client, CommitOffsets, DeleteOffsets, FetchOffsets, FetchedOffsets, Heartbeat, Identity, Join,
    NewOffset, Protocol, TopicPartition,
};

mod conversion;
mod expiry;
mod kept;
mod large;
mod read_only;
mod restored;
mod share;
mod slices;
mod transactions;

/// A shard with its log, and the responses that it has sent.
struct World {
    shard: Shard,
    now: u64,
    settings: GroupConfig,
    image: MetadataImage,
    actions: Vec<Action>,
    /// The non-transactional batches that the shard has asked to append and that are not in `log`
    /// yet, in order.
    wanted: Vec<(BatchId, Vec<Record>)>,
    /// The ids of the transactional batches and markers that the shard has asked to append. They
    /// never enter `log`, which cannot represent them.
    transactional_batches: Vec<BatchId>,
    answers: BTreeMap<AskId, Response>,
    notes: Vec<String>,
    request_count: u64,
    log: Vec<Record>,
    /// When the records up to each length of the log were written.
    written_at: Vec<(usize, WallMillis)>,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            shard: Shard::default(),
            now: 0,
            settings: GroupConfig::default(),
            image: MetadataImage::default(),
            actions: Vec::new(),
            wanted: Vec::new(),
            transactional_batches: Vec::new(),
            answers: BTreeMap::new(),
            notes: Vec::new(),
            request_count: 0,
            log: Vec::new(),
            written_at: Vec::new(),
        };
        world.start_shard();
        world
    }

    fn call_shard(&mut self, then: impl FnOnce(&mut Shard, &Cx<'_>, &mut Vec<Action>)) {
        let cx = Cx {
            now: MonoMillis::from_millis(self.now),
            wall: WallMillis::from_millis(1_000_000 + i64::try_from(self.now).unwrap()),
            expiry: WallMillis::from_millis(1_000_000 + i64::try_from(self.now).unwrap()),
            image: &self.image,
            settings: &self.settings,
        };
        then(&mut self.shard, &cx, &mut self.actions);
        for action in self.actions.drain(..) {
            match action {
                Action::Append(id, records) => self.wanted.push((id, records)),
                Action::AppendInTransaction(id, ..) | Action::AppendMarker(id, _) => {
                    self.transactional_batches.push(id);
                }
                Action::Note(_, note) => self.notes.push(note),
                Action::Answer(ask, response) => {
                    assert!(
                        self.answers.insert(ask, response).is_none(),
                        "answered twice"
                    );
                }
            }
        }
    }

    fn start_shard(&mut self) {
        self.call_shard(Shard::start);
    }

    fn handle_event(&mut self, event: Event) {
        self.call_shard(|shard, cx, actions| shard.handle(cx, event, actions));
    }

    fn send_request(&mut self, request: Request) -> AskId {
        let ask = AskId(self.request_count);
        self.request_count += 1;
        self.handle_event(Event::Ask(ask, request));
        ask
    }

    fn flush_shard(&mut self) {
        self.call_shard(|shard, _, actions| shard.flush(actions));
    }

    /// Flushes the shard and appends its non-transactional batches, without committing them.
    fn append_batches(&mut self) {
        self.flush_shard();
        for (id, records) in std::mem::take(&mut self.wanted) {
            self.log.extend(records);
            self.written_at.push((self.log.len(), self.wall()));
            let end = self.log_end_offset();
            self.handle_event(Event::Appended(id, end));
        }
    }

    fn log_end_offset(&self) -> Offset {
        Offset::ZERO.saturating_add(self.log.len() as u64)
    }

    /// Advances the high watermark to the end of the log.
    fn advance_high_watermark(&mut self) {
        let end = self.log_end_offset();
        self.handle_event(Event::Committed(end));
    }

    /// Appends and commits the shard's non-transactional batches. While a deadline is due, sends
    /// the shard an `Event::Tick` and repeats. Does not advance the clock.
    fn run_until_idle(&mut self) {
        loop {
            self.append_batches();
            self.advance_high_watermark();
            let next = self.shard.next_deadline();
            if next.is_none_or(|at| at.as_millis() > self.now) {
                return;
            }
            self.handle_event(Event::Tick);
        }
    }

    fn tick_after(&mut self, wait: Duration) {
        self.now += u64::try_from(wait.as_millis()).unwrap();
        self.handle_event(Event::Tick);
    }

    /// Simulates a failover by rebuilding the shard from the log.
    fn wall(&self) -> WallMillis {
        WallMillis::from_millis(1_000_000 + i64::try_from(self.now).unwrap())
    }

    fn fail_over(&mut self) {
        self.shard = Shard::default();
        for (position, record) in self.log.clone().into_iter().enumerate() {
            let write = self.written_at.iter().find(|(end, _)| position < *end);
            let at = write.map_or_else(|| self.wall(), |(_, at)| *at);
            self.shard.replay(record, at);
        }
        self.start_shard();
    }

    fn fetch_committed_offset(&mut self, group: &str, require_stable: bool) -> Option<i64> {
        let ask = self.send_request(fetch_request(group, require_stable));
        match self.answers.get(&ask) {
            Some(Response::FetchOffsets(Ok(FetchedOffsets { offsets }))) => {
                let committed = offsets.first()?.committed.as_ref()?;
                Some(committed.offset)
            }
            Some(other) => panic!("{other:?}"),
            None => panic!("no answer"),
        }
    }
}

fn test_partition() -> TopicPartition {
    TopicPartition {
        topic: "t".into(),
        partition: 0,
    }
}

fn anonymous_identity() -> Identity {
    Identity {
        member: "".into(),
        instance: None,
        generation: -1,
    }
}

fn commit_request(group: &str, offset: i64) -> Request {
    Request::CommitOffsets(CommitOffsets {
        transaction: None,
        group: group.into(),
        by: anonymous_identity(),
        knows_unknown_group: true,
        retention: None,
        offsets: vec![NewOffset {
            of: test_partition(),
            offset,
            leader_epoch: -1,
            metadata: "".into(),
        }],
    })
}

fn fetch_request(group: &str, require_stable: bool) -> Request {
    Request::FetchOffsets(FetchOffsets {
        group: group.into(),
        by: None,
        of: Some(vec![test_partition()]),
        require_stable,
    })
}

/// Builds the first `JoinGroup` of a client that predates KIP-394. Such a client is admitted
/// without a `MEMBER_ID_REQUIRED` round trip.
fn join_request(group: &str) -> Join {
    Join {
        group: group.into(),
        member: "".into(),
        new_member: "m".into(),
        must_know_id: false,
        knows_skipped_assignment: true,
        instance: None,
        client: Client {
            id: "client".into(),
            host: "/127.0.0.1".into(),
        },
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: Duration::from_mins(1),
        protocol_type: "consumer".into(),
        protocols: vec![Protocol {
            name: "range".into(),
            metadata: Bytes::from_static(b"says"),
        }],
        reason: None,
    }
}

fn is_commit_accepted(response: Option<&Response>) -> bool {
    matches!(response, Some(Response::CommitOffsets(Ok(all))) if all.iter().all(Result::is_ok))
}

/// Invariant C2: an offset commit is acknowledged, and becomes visible to fetches, only once its
/// record is committed in the log.
#[test]
fn an_offset_is_acknowledged_and_visible_once_its_record_is_committed() {
    let mut world = World::new();
    let ask = world.send_request(commit_request("g", 7));
    world.append_batches();
    assert!(!world.answers.contains_key(&ask));
    assert_eq!(world.fetch_committed_offset("g", false), None);
    world.advance_high_watermark();
    assert!(is_commit_accepted(world.answers.get(&ask)));
    assert_eq!(world.fetch_committed_offset("g", false), Some(7));
}

#[test]
fn requests_during_an_append_share_the_next_batch() {
    let mut world = World::new();
    world.send_request(commit_request("a", 1));
    world.flush_shard();
    world.send_request(commit_request("b", 2));
    world.send_request(commit_request("c", 3));
    world.flush_shard();
    let sizes: Vec<_> = world
        .wanted
        .iter()
        .map(|(_, records)| records.len())
        .collect();
    assert_eq!(sizes, [1, 2]);
}

/// The high watermark may pass a batch before the shard learns the batch's end offset. The shard
/// then treats the batch as committed at the next `Committed` event.
#[test]
fn the_high_watermark_may_arrive_before_the_append_result() {
    let mut world = World::new();
    let ask = world.send_request(commit_request("g", 7));
    world.flush_shard();
    let (id, records) = world.wanted.pop().unwrap();
    world.log.extend(records);
    world.advance_high_watermark();
    assert!(!world.answers.contains_key(&ask));
    let end = world.log_end_offset();
    world.handle_event(Event::Appended(id, end));
    world.advance_high_watermark();
    assert!(is_commit_accepted(world.answers.get(&ask)));
}

#[test]
fn a_response_times_out_if_its_record_is_not_committed() {
    let mut world = World::new();
    let ask = world.send_request(commit_request("g", 7));
    world.append_batches();
    let timeout = world.settings.commit_timeout;
    assert_eq!(
        world.shard.next_deadline(),
        Some(MonoMillis::ZERO.saturating_add(timeout))
    );
    world.tick_after(timeout);
    assert!(matches!(
        world.answers.get(&ask),
        Some(Response::CommitOffsets(Err(GroupError::NotAvailable)))
    ));
    // The record may still be committed after the timeout, and then takes effect.
    world.advance_high_watermark();
    assert_eq!(world.fetch_committed_offset("g", false), Some(7));
}

/// KIP-447: a fetch of stable offsets sees all commits that the shard accepted before the fetch.
#[test]
fn an_offset_fetch_with_require_stable_waits_for_earlier_commits() {
    let mut world = World::new();
    world.send_request(commit_request("g", 7));
    let ask = world.send_request(fetch_request("g", true));
    world.append_batches();
    assert!(!world.answers.contains_key(&ask));
    world.advance_high_watermark();
    assert!(world.answers.contains_key(&ask));
    assert_eq!(world.fetch_committed_offset("g", true), Some(7));
}

#[test]
fn acknowledged_offsets_survive_a_failover() {
    let mut world = World::new();
    world.send_request(commit_request("g", 7));
    world.append_batches();
    world.advance_high_watermark();
    world.fail_over();
    assert_eq!(world.fetch_committed_offset("g", false), Some(7));
    let ask = world.send_request(Request::DeleteGroup("g".into()));
    world.append_batches();
    world.advance_high_watermark();
    assert!(matches!(
        world.answers.get(&ask),
        Some(Response::DeleteGroup(Ok(())))
    ));
    assert_eq!(world.shard.group_count(), 0);
    world.fail_over();
    assert_eq!(world.fetch_committed_offset("g", false), None);
}

/// Deleting a group also deletes the offsets whose records are not committed in the log yet.
#[test]
fn deleting_a_group_deletes_its_in_flight_offsets() {
    let mut world = World::new();
    world.send_request(commit_request("g", 7));
    world.send_request(Request::DeleteGroup("g".into()));
    world.append_batches();
    world.advance_high_watermark();
    assert_eq!(world.fetch_committed_offset("g", false), None);
    world.fail_over();
    assert_eq!(world.fetch_committed_offset("g", false), None);
    assert_eq!(world.shard.group_count(), 0);
}

#[test]
fn old_offsets_expire_and_their_empty_group_is_deleted() {
    let mut world = World::new();
    world.send_request(commit_request("g", 7));
    world.append_batches();
    world.advance_high_watermark();
    let retention = world.settings.offsets_retention;
    let interval = world.settings.offsets_retention_check_interval;
    world.tick_after(retention.saturating_sub(interval));
    world.append_batches();
    world.advance_high_watermark();
    assert_eq!(world.fetch_committed_offset("g", false), Some(7));
    world.tick_after(interval * 2);
    world.append_batches();
    world.advance_high_watermark();
    assert_eq!(world.fetch_committed_offset("g", false), None);
    assert_eq!(world.shard.group_count(), 0);
}

/// KAFKA-8069: a failover does not change the age of offsets, so old offsets expire on time and new
/// offsets stay.
#[test]
fn the_age_of_offsets_survives_a_failover() {
    let mut world = World::new();
    world.send_request(commit_request("old", 7));
    world.append_batches();
    world.advance_high_watermark();
    let half = world.settings.offsets_retention / 2;
    world.tick_after(half + Duration::from_secs(1));
    world.send_request(commit_request("new", 8));
    world.append_batches();
    world.advance_high_watermark();
    world.fail_over();
    world.tick_after(half);
    world.append_batches();
    world.advance_high_watermark();
    assert_eq!(world.fetch_committed_offset("old", false), None);
    assert_eq!(world.fetch_committed_offset("new", false), Some(8));
}

#[test]
fn deleting_a_topic_deletes_its_offsets() {
    let mut world = World::new();
    world.send_request(commit_request("g", 7));
    world.append_batches();
    world.advance_high_watermark();
    world.handle_event(Event::Metadata(vec!["other".into()]));
    assert_eq!(world.fetch_committed_offset("g", false), Some(7));
    world.handle_event(Event::Metadata(vec!["t".into()]));
    world.append_batches();
    world.advance_high_watermark();
    assert_eq!(world.fetch_committed_offset("g", false), None);
}

#[test]
fn writes_are_rejected_while_too_many_records_are_uncommitted() {
    let mut world = World::new();
    let mut last = AskId(0);
    for offset in 0..=i64::try_from(UNCOMMITTED_RECORDS_MAX).unwrap() {
        last = world.send_request(commit_request("g", offset));
    }
    assert!(matches!(
        world.answers.get(&last),
        Some(Response::CommitOffsets(Err(GroupError::NotAvailable)))
    ));
    world.append_batches();
    world.advance_high_watermark();
    assert_eq!(
        world.fetch_committed_offset("g", false),
        Some(i64::try_from(UNCOMMITTED_RECORDS_MAX).unwrap() - 1)
    );
    let ask = world.send_request(commit_request("g", 5));
    world.append_batches();
    world.advance_high_watermark();
    assert!(is_commit_accepted(world.answers.get(&ask)));
}

/// Classic heartbeats are accepted even while the shard refuses writes because too many records are
/// uncommitted. A classic heartbeat writes nothing, and refusing it would make the member's session
/// expire.
#[test]
fn heartbeats_are_accepted_while_writes_are_rejected() {
    let mut world = World::new();
    let joined = world.send_request(Request::Join(join_request("members")));
    world.tick_after(world.settings.initial_rebalance_delay);
    world.append_batches();
    world.advance_high_watermark();
    assert!(matches!(
        world.answers.get(&joined),
        Some(Response::Join(Ok(_)))
    ));
    for offset in 0..=i64::try_from(UNCOMMITTED_RECORDS_MAX).unwrap() {
        world.send_request(commit_request("g", offset));
    }
    let ask = world.send_request(Request::Heartbeat(Heartbeat {
        group: "members".into(),
        by: Identity {
            member: "m".into(),
            instance: None,
            generation: 1,
        },
    }));
    assert!(matches!(
        world.answers.get(&ask),
        Some(Response::Heartbeat(Ok(())))
    ));
}

/// A fetch of stable offsets waits only for earlier commits, not for commits that arrive during its
/// wait.
#[test]
fn an_offset_fetch_with_require_stable_does_not_wait_for_later_commits() {
    let mut world = World::new();
    world.send_request(commit_request("g", 7));
    let ask = world.send_request(fetch_request("g", true));
    world.append_batches();
    world.send_request(commit_request("g", 8));
    world.flush_shard();
    world.advance_high_watermark();
    let Some(Response::FetchOffsets(Ok(fetched))) = world.answers.get(&ask) else {
        panic!("{:?}", world.answers.get(&ask));
    };
    let committed = fetched.offsets[0].committed.as_ref();
    assert_eq!(committed.map(|it| it.offset), Some(7));
}

/// The shard must refuse an oversized request itself. Otherwise the log would refuse the request's
/// batch, and all groups of the shard would have to be reloaded.
#[test]
fn an_oversized_request_is_rejected_before_anything_is_written() {
    let mut world = World::new();
    let long = "g".repeat(30_000);
    let Request::CommitOffsets(mut large) = commit_request(&long, 7) else {
        unreachable!()
    };
    let times = world.settings.event_bytes_max / long.len() + 1;
    large.offsets = vec![large.offsets[0].clone(); times];
    let too_large = world.send_request(Request::CommitOffsets(large));
    assert!(matches!(
        world.answers.get(&too_large),
        Some(Response::CommitOffsets(Err(GroupError::TooLarge)))
    ));
    let too_large = world.send_request(Request::DeleteOffsets(DeleteOffsets {
        group: long.as_str().into(),
        of: vec![test_partition(); times],
    }));
    assert!(matches!(
        world.answers.get(&too_large),
        Some(Response::DeleteOffsets(Err(GroupError::TooLarge)))
    ));
    let mut large = join_request("j");
    large.protocols[0].metadata = Bytes::from(vec![0; world.settings.event_bytes_max]);
    let too_large = world.send_request(Request::Join(large));
    assert!(matches!(
        world.answers.get(&too_large),
        Some(Response::Join(Err(GroupError::TooLarge)))
    ));
    world.flush_shard();
    assert!(world.wanted.is_empty());
    assert_eq!(world.shard.group_count(), 0);
}

#[test]
fn large_requests_are_spread_over_several_batches() {
    let mut world = World::new();
    let long = "g".repeat(30_000);
    for offset in 0..100 {
        world.send_request(commit_request(&long, offset));
    }
    world.flush_shard();
    assert!(world.wanted.len() > 1);
    let bytes = |records: &[Record]| records.iter().map(Record::bytes).sum::<usize>();
    for (_, records) in &world.wanted {
        assert!(bytes(records) <= BATCH_BYTES_MAX);
    }
}

#[test]
fn an_offset_that_is_named_twice_is_deleted_once() {
    let mut world = World::new();
    world.send_request(commit_request("g", 7));
    world.append_batches();
    world.advance_high_watermark();
    let ask = world.send_request(Request::DeleteOffsets(DeleteOffsets {
        group: "g".into(),
        of: vec![test_partition(); 3],
    }));
    world.flush_shard();
    assert_eq!(world.wanted[0].1.len(), 1);
    world.append_batches();
    world.advance_high_watermark();
    let answer = world.answers.get(&ask);
    assert!(matches!(answer, Some(Response::DeleteOffsets(Ok(all))) if all.len() == 3));
    assert_eq!(world.fetch_committed_offset("g", false), None);
}

/// Despite its name, `offset.metadata.max.bytes` counts UTF-16 code units, as in Kafka.
#[test]
fn the_offset_metadata_limit_counts_utf16_units() {
    let mut world = World::new();
    let max = world.settings.offset_metadata_bytes_max;
    for (text, is_short) in [("\u{4e2d}", true), ("\u{1f600}", false)] {
        let Request::CommitOffsets(mut one) = commit_request("g", 7) else {
            unreachable!()
        };
        one.offsets[0].metadata = text.repeat(max).into();
        let ask = world.send_request(Request::CommitOffsets(one));
        world.append_batches();
        world.advance_high_watermark();
        assert_eq!(is_commit_accepted(world.answers.get(&ask)), is_short);
    }
}

#[test]
fn a_session_timeout_out_of_bounds_is_refused() {
    for millis in [5_999, 1_800_001] {
        let mut world = World::new();
        let ask = world.send_request(Request::Join(Join {
            session_timeout: Duration::from_millis(millis),
            ..join_request("g")
        }));
        assert!(matches!(
            world.answers.get(&ask),
            Some(Response::Join(Err(GroupError::InvalidSessionTimeout)))
        ));
        assert_eq!(world.shard.group_count(), 0);
    }
}

/// Each tick checks only a limited number of offsets for expiry, so that requests can be served
/// between the ticks.
#[test]
fn offset_expiry_is_spread_over_several_ticks() {
    let mut world = World::new();
    for n in 0..600 {
        world.send_request(commit_request(&format!("g{n:03}"), 7));
    }
    world.append_batches();
    world.advance_high_watermark();
    let mut left = vec![];
    world.tick_after(world.settings.offsets_retention * 2);
    while world.shard.group_count() > 0 {
        world.append_batches();
        world.advance_high_watermark();
        left.push(world.shard.group_count());
        world.handle_event(Event::Tick);
    }
    assert_eq!(left, [344, 88, 0]);
}

#[test]
fn the_reasons_for_joins_and_removals_are_logged() {
    let mut world = World::new();
    world.send_request(Request::Join(Join {
        reason: Some("it started".repeat(100)),
        ..join_request("g")
    }));
    let settings = world.settings.clone();
    world.tick_after(settings.initial_rebalance_delay);
    world.tick_after(Duration::from_mins(5));
    let notes: Vec<&str> = world.notes.iter().map(String::as_str).collect();
    let [first, second, out, ..] = notes.as_slice() else {
        panic!("{notes:?}")
    };
    assert!(first.starts_with("rebalance after generation 0: m joins: it startedit"));
    assert!(first.len() < 300);
    assert_eq!(*second, "generation 1 starts with 1 member(s)");
    assert_eq!(
        *out,
        "member m was removed: its session timed out without a heartbeat (session.timeout.ms)"
    );
}

/// Regression: after an operator had deleted all offsets of a group, deleting the group itself
/// failed because it no longer existed.
#[test]
fn a_group_without_offsets_exists_until_deletion_or_the_next_expiry_check() {
    let delete_offsets = || {
        Request::DeleteOffsets(DeleteOffsets {
            group: "g".into(),
            of: vec![test_partition()],
        })
    };
    let mut world = World::new();
    for is_deleted in [true, false] {
        world.send_request(commit_request("g", 7));
        world.append_batches();
        world.advance_high_watermark();
        world.send_request(delete_offsets());
        world.append_batches();
        world.advance_high_watermark();
        assert_eq!(world.fetch_committed_offset("g", false), None);
        assert_eq!(world.shard.group_count(), 1);
        if is_deleted {
            let ask = world.send_request(Request::DeleteGroup("g".into()));
            world.append_batches();
            world.advance_high_watermark();
            let answer = world.answers.get(&ask);
            assert!(matches!(answer, Some(Response::DeleteGroup(Ok(())))));
        } else {
            world.tick_after(world.settings.offsets_retention_check_interval);
            world.append_batches();
            world.advance_high_watermark();
        }
        assert_eq!(world.shard.group_count(), 0);
    }
}
