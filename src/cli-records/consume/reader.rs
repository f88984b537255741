//! Reads partitions until a stop condition is met.
//!
//! - Each broker has one fetch in flight, which is sent before the previous response is printed.
//! - A partition's position only moves forward, unless its log is truncated, and every record from
//!   that position on is printed once.
//! - A transient failure is retried until the timeout, and then becomes an error. Each partition
//!   has its own timer, which only a success for that partition resets.
//! - Every request runs in its own task, so a slow broker never delays signals, heartbeats or
//!   commits.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_cli_base::patience::Patience;
use ottla_cli_base::say;
use ottla_cli_base::stops::Stops;
use ottla_client::{At, Client, Isolation, Metadata, RETRY_BACKOFF, Said};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
use tokio::task::JoinSet;

use super::cursor::{Cursor, Key, Span, Wait};
use super::discovery::{self, Discovery};
use super::fetch::{Fetched, Wanted, fetch};
use super::format::Shown;
use super::lookup::{self, Listed};
use super::member::TopicIdPartition;
use super::printer::{Printer, Style, bytes_of};
use super::records::next_position;

/// The response to one of the reader's requests.
pub(super) enum Response {
    Fetched(Fetched),
    Listed(Listed),
    /// The start and end offsets of a log whose leader refused the fetch position.
    Span(Wanted, Result<Span>),
}

/// The progress made in each partition.
pub(super) type Progress = Vec<(TopicIdPartition, Step)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// All records below this offset were printed.
    Printed(i64),
    /// The log was truncated, so reading continues at this offset.
    Moved(i64),
}

pub(crate) struct Reader {
    client: Client,
    isolation: Isolation,
    names: Vec<String>,
    metadata: Metadata,
    /// When to refresh the metadata, if a refresh is needed.
    metadata_at: Option<MonoMillis>,
    is_listing: bool,
    /// Tracks how long metadata requests have been failing.
    metadata_patience: Patience,
    cursors: BTreeMap<Key, Cursor>,
    in_flight: JoinSet<Response>,
    /// The brokers that have a fetch in flight.
    busy: Vec<i32>,
    rounds: u64,
    /// Where to start if the first position is outside the log. `None` makes that an error.
    start_over: Option<At>,
    /// Set if the list of topics is refreshed periodically.
    discovery: Option<Discovery>,
}

impl Reader {
    pub(super) fn new(
        client: Client,
        isolation: Isolation,
        metadata: Metadata,
        cursors: BTreeMap<Key, Cursor>,
    ) -> Self {
        Self {
            client,
            isolation,
            names: metadata.topics.keys().cloned().collect(),
            metadata,
            metadata_at: None,
            is_listing: false,
            metadata_patience: Patience::default(),
            cursors,
            in_flight: JoinSet::new(),
            busy: Vec::new(),
            rounds: 0,
            start_over: None,
            discovery: None,
        }
    }

    /// Creates a reader whose partitions are assigned by a group. `start_over` applies if a
    /// committed offset is no longer in the log.
    pub(super) fn of_member(
        client: Client,
        isolation: Isolation,
        metadata: Metadata,
        start_over: At,
    ) -> Self {
        Self {
            start_over: Some(start_over),
            ..Self::new(client, isolation, metadata, BTreeMap::new())
        }
    }

    pub(super) fn with_discovery(mut self, discovery: Option<Discovery>) -> Self {
        if discovery.is_some() {
            self.list_within(discovery::INTERVAL);
        }
        self.discovery = discovery;
        self
    }

    pub(super) fn topics(&self) -> &[String] {
        &self.names
    }

    /// Prints records until the end that was asked for, the printer's limit, or a signal.
    pub(super) async fn run(mut self, printer: &mut Printer) -> Result<()> {
        let mut stops = Stops::listen()?;
        loop {
            self.start_round();
            if self.is_idle() || printer.is_full() {
                return Ok(());
            }
            self.send_due_requests();
            let wake_at = self.wake_at();
            tokio::select! {
                response = self.next() => self.settle(response, printer, &mut Progress::new())?,
                () = pause(wake_at) => {}
                () = stops.next() => return Ok(()),
            }
        }
    }

    /// Like `run`, but passes the records to `each` instead of printing them.
    pub(crate) async fn observe(
        self,
        limit: Option<u64>,
        each: impl FnMut(&Shown<'_>) + 'static,
    ) -> Result<()> {
        self.run(&mut Printer::new(Style::Observed(Box::new(each)), limit))
            .await
    }

    /// Starts a new round by dropping the partitions that have been read to their end.
    pub(super) fn start_round(&mut self) {
        self.cursors.retain(|_, cursor| !cursor.is_done());
    }

    /// Whether there is nothing to read.
    pub(super) fn is_idle(&self) -> bool {
        self.cursors.is_empty() && self.discovery.is_none()
    }

    /// The time at which the next request is due, if no response arrives earlier.
    pub(super) fn wake_at(&self) -> MonoMillis {
        let metadata_at = self.metadata_at.filter(|_| !self.is_listing);
        metadata_at.unwrap_or(MonoMillis::MAX)
    }

    /// Waits for the next response. Never completes while no request is in flight.
    pub(super) async fn next(&mut self) -> Response {
        match self.in_flight.join_next().await {
            // A panic in a task is a bug in this program, so propagate it.
            Some(done) => {
                done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
            }
            None => std::future::pending().await,
        }
    }

    /// Starts reading a partition.
    pub(super) fn read(&mut self, key: Key, cursor: Cursor) {
        self.cursors.insert(key, cursor);
    }

    /// Stops reading a partition. Its records in a response that is still in flight are dropped.
    pub(super) fn stop(&mut self, key: &Key) {
        self.cursors.remove(key);
    }

    /// The topic with this id, if it is among those that are read.
    pub(super) fn name_of(&self, id: Uuid) -> Option<&str> {
        let mut topics = self.metadata.topics.iter();
        let found = topics.find(|(_, topic)| topic.id == id);
        found.map(|(name, _)| name.as_str())
    }

    pub(super) fn id_of(&self, name: &str) -> Option<Uuid> {
        self.metadata.topics.get(name).map(|topic| topic.id)
    }

    /// Schedules a metadata refresh because the metadata are incomplete or stale. The refresh is
    /// delayed, because the cluster may need time to update them.
    pub(super) fn want_metadata(&mut self) {
        self.list_within(RETRY_BACKOFF);
    }

    fn list_within(&mut self, wait: Duration) {
        let latest = clock::mono().saturating_add(wait);
        self.metadata_at = Some(self.metadata_at.map_or(latest, |at| at.min(latest)));
    }

    /// Sends the requests that are due.
    pub(super) fn send_due_requests(&mut self) {
        let is_due = self.metadata_at.is_some_and(|at| at <= clock::mono());
        if is_due && !self.is_listing {
            self.metadata_at = None;
            self.is_listing = true;
            let names = self.discovery.is_none().then(|| self.names.clone());
            let listed = lookup::list(self.client.clone(), names);
            self.in_flight
                .spawn(async move { Response::Listed(listed.await) });
        }
        self.dispatch();
    }

    /// Gives every idle broker a fetch for the partitions that it leads.
    fn dispatch(&mut self) {
        let mut by_leader: BTreeMap<i32, Vec<(u64, Wanted)>> = BTreeMap::new();
        let mut has_all_leaders = true;
        for (key, cursor) in &self.cursors {
            if cursor.waits_for.is_some() || cursor.is_done() {
                continue;
            }
            let Some((topic_id, leader)) = self.leader_of(key) else {
                has_all_leaders = false;
                continue;
            };
            if self.busy.contains(&leader) {
                continue;
            }
            let wanted = Wanted {
                topic: Arc::clone(&key.0),
                topic_id,
                partition: key.1,
                position: cursor.position,
                until: cursor.until,
            };
            by_leader
                .entry(leader)
                .or_default()
                .push((cursor.served, wanted));
        }
        for (leader, mut wanted) in by_leader {
            let Ok(link) = self.client.broker(leader) else {
                continue;
            };
            wanted.sort_by_key(|(served, _)| *served);
            let wanted = wanted.into_iter().map(|(_, wanted)| wanted).collect();
            let fetched = fetch(leader, link, wanted, self.isolation);
            self.in_flight
                .spawn(async move { Response::Fetched(fetched.await) });
            self.busy.push(leader);
        }
        if !has_all_leaders {
            self.want_metadata();
        }
    }

    /// Returns the topic's id and the partition's leader, if the client knows that broker.
    fn leader_of(&self, key: &Key) -> Option<(Uuid, i32)> {
        let (name, partition) = key;
        let topic = self.metadata.topics.get(&**name)?;
        let leader = topic.partitions.get(partition)?.leader?;
        let is_known = self.client.broker(leader).is_ok();
        is_known.then_some((topic.id, leader))
    }

    /// Handles a response and prints its records. Updates `progress` even if it returns an error.
    pub(super) fn settle(
        &mut self,
        response: Response,
        printer: &mut Printer,
        progress: &mut Progress,
    ) -> Result<()> {
        match response {
            Response::Fetched(fetched) => self.fetched(fetched, printer, progress),
            Response::Listed(listed) => self.listed(listed),
            Response::Span(wanted, span) => self.located(&wanted, span, progress),
        }
    }

    fn fetched(
        &mut self,
        fetched: Fetched,
        printer: &mut Printer,
        progress: &mut Progress,
    ) -> Result<()> {
        self.busy.retain(|broker| *broker != fetched.broker);
        let answer = match fetched.outcome {
            Ok(answer) => answer,
            Err(error) if error.is_transient() => {
                let mut wanted = fetched.wanted.iter();
                return wanted.try_for_each(|wanted| self.failed(wanted, &error));
            }
            Err(error) => return Err(error.into()),
        };
        let response = answer.decode()?;
        answer.check(response.error_code)?;
        let served = self.advance(&fetched.wanted, &response)?;
        self.dispatch();
        let mut printed = Progress::new();
        let outcome = served.into_iter().try_for_each(|(wanted, data)| {
            let mut next = wanted.position;
            let outcome = printer.print(wanted, data, &mut next);
            printed.push((wanted.id_partition(), Step::Printed(next)));
            outcome
        });
        // The records before an error are printed too. They count as progress only after the flush.
        printer.flush()?;
        progress.append(&mut printed);
        outcome
    }

    /// Advances the positions, so that the next fetch can be sent before anything is printed.
    /// Returns the data to print.
    fn advance<'w, 'r>(
        &mut self,
        wanted: &'w [Wanted],
        response: &'r FetchResponse<'r>,
    ) -> Result<Vec<(&'w Wanted, &'r PartitionData<'r>)>> {
        let mut served = Vec::new();
        self.rounds += 1;
        let rounds = self.rounds;
        // If the response has any records, a partition may be empty only because of the size limit.
        let mut all = response.responses.iter().flat_map(|it| &it.partitions);
        let is_empty = all.all(|data| bytes_of(data).is_empty());
        for topic in &response.responses {
            for data in &topic.partitions {
                // Ignore partitions that were not requested.
                let Some(wanted) = find(wanted, topic, data.partition_index) else {
                    continue;
                };
                let Some(cursor) = self.current(wanted) else {
                    continue;
                };
                if data.error_code.is_error() {
                    self.refused(wanted, data.error_code)?;
                    continue;
                }
                cursor.is_proven = true;
                cursor.patience.reset();
                let bytes = bytes_of(data);
                let is_withheld = is_empty && wanted.position < data.last_stable_offset;
                if cursor.note_fetch(is_withheld, clock::mono()) {
                    say(&format!(
                        "warning: still waiting for offset {} of {wanted}; if the topic is tiered, `ottla remote status` may say why",
                        wanted.position
                    ));
                }
                if bytes.is_empty() {
                    continue;
                }
                let next = next_position(bytes, wanted.position);
                if next == wanted.position {
                    bail!(
                        "{wanted} at offset {next}: the {} bytes that the broker returned contain no complete batch",
                        bytes.len()
                    );
                }
                cursor.position = next;
                cursor.served = rounds;
                served.push((wanted, data));
            }
        }
        Ok(served)
    }

    /// Returns `None` if the partition was stopped or repositioned after this request was sent.
    fn current(&mut self, wanted: &Wanted) -> Option<&mut Cursor> {
        let cursor = self.cursors.get_mut(&wanted.key());
        cursor.filter(|cursor| cursor.position == wanted.position)
    }

    fn refused(&mut self, wanted: &Wanted, code: ErrorCode) -> Result<()> {
        match code {
            ErrorCode::OffsetOutOfRange => {
                self.locate(wanted.clone());
                Ok(())
            }
            code if code.is_retriable() => {
                if let Some((_, leader)) = self.leader_of(&wanted.key()) {
                    self.client.note_refusal(leader, code);
                }
                self.failed(wanted, &format_args!("{wanted}: {}", Said(code)))
            }
            code => bail!("{wanted}: {}", Said(code)),
        }
    }

    fn locate(&mut self, wanted: Wanted) {
        if let Some(cursor) = self.current(&wanted) {
            cursor.waits_for = Some(Wait::Span);
        }
        let client = self.client.clone();
        let isolation = self.isolation;
        self.in_flight.spawn(async move {
            let span = lookup::span(client, &wanted, isolation).await;
            Response::Span(wanted, span)
        });
    }

    /// Handles a position outside the log. That is an error if the user chose the position, and
    /// otherwise means that the log was truncated.
    fn located(
        &mut self,
        wanted: &Wanted,
        span: Result<Span>,
        progress: &mut Progress,
    ) -> Result<()> {
        let start_over = self.start_over;
        let Some(cursor) = self.cursors.get_mut(&wanted.key()) else {
            return Ok(());
        };
        cursor.waits_for = None;
        let from = wanted.position;
        if cursor.position != from {
            return Ok(());
        }
        let span = span?;
        let Some(to) = cursor.relocated(span, start_over) else {
            let Span { start, end } = span;
            bail!(
                "offset {from} of {wanted} is outside of the log, which spans {start} to {end}; \
                 use --offset start or --offset end"
            )
        };
        if to == from {
            let why = format!("{wanted}: {}", Said(ErrorCode::OffsetOutOfRange));
            return self.failed(wanted, &why);
        }
        cursor.position = to;
        // The records up to the old end may never come again.
        cursor.until = cursor.until.map(|until| until.min(span.end));
        say_moved(&wanted.key(), from, to);
        progress.push((wanted.id_partition(), Step::Moved(to)));
        Ok(())
    }

    fn listed(&mut self, listed: Listed) -> Result<()> {
        self.is_listing = false;
        let (client, metadata) = match listed {
            Ok(listed) => listed,
            Err(error) if error.is_transient() => {
                self.want_metadata();
                return self.metadata_patience.failed(self.client.timeout(), &error);
            }
            Err(error) => return Err(error.into()),
        };
        self.metadata = self.follow_topics(metadata)?;
        self.metadata_patience.reset();
        self.client = client;
        for cursor in self.cursors.values_mut() {
            cursor.waits_for = cursor.waits_for.filter(|wait| *wait != Wait::Metadata);
        }
        let limit = self.client.timeout();
        let keys = self.cursors.keys();
        let leaderless: Vec<Key> = keys
            .filter(|key| self.leader_of(key).is_none())
            .cloned()
            .collect();
        for key in leaderless {
            if let Some(cursor) = self.cursors.get_mut(&key) {
                let why = format!("{}-{} has no leader", key.0, key.1);
                cursor.patience.failed(limit, &why)?;
            }
        }
        Ok(())
    }

    /// Adapts to created and deleted topics, and returns the metadata to keep. Fails if a topic
    /// that the user has named is gone.
    fn follow_topics(&mut self, metadata: Metadata) -> Result<Metadata> {
        // For a member, the group decides what to read. Any other reader has only positions that
        // refer to the old topic.
        let is_member = self.start_over.is_some();
        if let Some(discovery) = &mut self.discovery {
            let selected = discovery.select(&self.metadata, metadata);
            if !is_member {
                discovery.adjust(&mut self.cursors, &self.metadata, &selected);
            }
            self.names = selected.topics.keys().cloned().collect();
            self.list_within(discovery::INTERVAL);
            return Ok(selected);
        }
        for name in &self.names {
            let id = metadata.existing(name)?.id;
            if !is_member && self.id_of(name).is_some_and(|old| old != id) {
                bail!(
                    "the topic {name} was deleted while it was being read, and another one has its name; run the command again"
                );
            }
        }
        Ok(metadata)
    }

    /// Handles a failure that may be transient. The partition is fetched again after a metadata
    /// refresh.
    fn failed(&mut self, wanted: &Wanted, why: &dyn fmt::Display) -> Result<()> {
        self.want_metadata();
        let limit = self.client.timeout();
        let Some(cursor) = self.current(wanted) else {
            return Ok(());
        };
        cursor.waits_for = Some(Wait::Metadata);
        cursor.patience.failed(limit, why)
    }
}

fn find<'w>(
    wanted: &'w [Wanted],
    topic: &FetchableTopicResponse<'_>,
    partition: i32,
) -> Option<&'w Wanted> {
    let is_topic = |one: &&Wanted| {
        // The response identifies topics by id from version 13 on, and by name in earlier versions.
        if topic.topic.is_empty() {
            one.topic_id == topic.topic_id
        } else {
            *one.topic == *topic.topic
        }
    };
    wanted
        .iter()
        .filter(is_topic)
        .find(|one| one.partition == partition)
}

/// Warns that the position has moved because the log was truncated or replaced.
pub(super) fn say_moved(key: &Key, from: i64, to: i64) {
    let (topic, index) = key;
    say(&format!(
        "warning: offset {from} of {topic}-{index} no longer exists; continuing at offset {to}"
    ));
}

pub(super) async fn pause(until: MonoMillis) {
    tokio::time::sleep(until.since(clock::mono())).await;
}

#[cfg(test)]
mod tests {
    use ottla_client::Topic;

    use super::*;

    const ID: Uuid = Uuid::from_u128(7);

    fn reader(index: i32, position: i64) -> Reader {
        let client = Client::new(Vec::new(), Duration::from_secs(30), Arc::default());
        let level = Isolation::ReadUncommitted;
        let mut reader = Reader::of_member(client, level, Metadata::default(), At::Latest);
        reader.read(("t".into(), index), Cursor::new(position, None));
        reader
    }

    fn wanted(partition: i32, position: i64) -> Wanted {
        Wanted {
            topic: "t".into(),
            topic_id: ID,
            partition,
            position,
            until: None,
        }
    }

    /// The partition was released while its fetch was in flight, so its errors concern another
    /// member.
    #[test]
    fn errors_of_partitions_that_are_not_read_any_more_are_none() {
        let refusal = |partition, error_code| PartitionData {
            partition_index: partition,
            error_code,
            ..PartitionData::default()
        };
        let final_code = ErrorCode::TopicAuthorizationFailed;
        let response = FetchResponse {
            responses: vec![FetchableTopicResponse {
                topic_id: ID,
                partitions: vec![refusal(0, final_code), refusal(1, final_code)],
                ..FetchableTopicResponse::default()
            }],
            ..FetchResponse::default()
        };
        // Partition 0 is not being read, and partition 1 has moved to another position.
        let mut reader = reader(1, 5);
        let requested = [wanted(0, 10), wanted(1, 10)];
        assert!(reader.advance(&requested, &response).unwrap().is_empty());
        for wanted in &requested {
            let mut progress = Progress::new();
            let span = Err(anyhow::anyhow!("no leader"));
            reader.located(wanted, span, &mut progress).unwrap();
            assert_eq!(progress, []);
        }
        let requested = [wanted(1, 5)];
        assert!(reader.advance(&requested, &response).is_err());
    }

    fn metadata(id: Uuid) -> Metadata {
        let topic = Topic {
            error: ErrorCode::None,
            id,
            is_internal: false,
            partitions: BTreeMap::new(),
        };
        Metadata {
            brokers: BTreeMap::new(),
            topics: [("t".to_owned(), topic)].into(),
        }
    }

    /// Otherwise `consume --exit` would read the new topic from the old position, and wait forever
    /// for the old end offset.
    #[test]
    fn a_topic_that_is_replaced_ends_the_reading() {
        let client = reader(0, 0).client;
        let level = Isolation::ReadUncommitted;
        let mut reader = Reader::new(client.clone(), level, metadata(ID), BTreeMap::new());
        reader.listed(Ok((client.clone(), metadata(ID)))).unwrap();
        let replaced = reader.listed(Ok((client, metadata(Uuid::from_u128(8)))));
        assert!(replaced.unwrap_err().to_string().contains("was deleted"));
    }

    #[test]
    fn a_bounded_read_ends_where_its_log_was_cut() {
        let mut reader = reader(0, 0);
        let mut cursor = Cursor::new(100, Some(200));
        cursor.is_proven = true;
        reader.read(("t".into(), 0), cursor);
        let span = Span { start: 0, end: 50 };
        reader
            .located(&wanted(0, 100), Ok(span), &mut Progress::new())
            .unwrap();
        reader.start_round();
        assert!(reader.is_idle());
    }

    #[test]
    fn where_a_log_was_cut_is_told_to_who_commits() {
        let mut reader = reader(0, 100);
        let mut progress = Progress::new();
        let span = Span {
            start: 500,
            end: 800,
        };
        reader
            .located(&wanted(0, 100), Ok(span), &mut progress)
            .unwrap();
        assert_eq!(progress, [((ID, 0), Step::Moved(800))]);
    }
}
