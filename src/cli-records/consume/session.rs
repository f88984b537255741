//! The group membership of `consume --group`: heartbeats, assignment changes and commits.
//!
//! - At most one call of each kind is in flight. After every event the session recomputes which
//!   calls are due, so a call that failed transiently is simply due again.
//! - The session has its own connections, so a fetch that waits for records never delays a
//!   heartbeat.
//! - A partition is released only after the offsets of its printed records are committed. Only then
//!   is the coordinator informed.
//! - A fenced member commits nothing, because its partitions may already have another reader.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_cli_base::patience::Patience;
use ottla_cli_base::say;
use ottla_client::{
    Answer, At, Client, ClientError, CommitOutcomes, Coordinator, GroupPartition, GroupTopic,
    HostPort, Isolation, RETRY_BACKOFF, Said, Speaker,
};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, RequestedTopicPartitions,
};
use tokio::task::JoinSet;

use super::calls::{self, Done, Offsets, Verdict, verdict};
use super::cursor::{Cursor, Key};
use super::ledger::Ledger;
use super::member::{Member, TopicIdPartition};
use super::place::{Place, PlaceLookup, Places};
use super::reader::{Progress, Reader, Step, pause, say_moved};

/// The same commit interval as in Kafka's consumers.
const COMMIT_EVERY: Duration = Duration::from_secs(5);
/// How long the coordinator waits for this member to release partitions. This is ample, because a
/// commit takes milliseconds.
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
/// The heartbeat interval until the coordinator specifies one, and the lower bound for the
/// interval.
const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The member epoch that announces leaving the group.
const LEAVING: i32 = -1;
/// The timeout for leaving the group. Leaving only saves the other members from waiting for the
/// session timeout.
const LEAVE_WITHIN: Duration = Duration::from_secs(5);

/// The membership options from the command line.
pub(super) struct MembershipOptions {
    pub(super) group: String,
    pub(super) topics: Vec<String>,
    /// Where to start without a committed offset.
    pub(super) reset: At,
    pub(super) isolation: Isolation,
    /// Whether to stop at the end offset that a partition has when the member takes it.
    pub(super) is_bounded: bool,
}

pub(super) struct Session {
    options: MembershipOptions,
    /// The topics of `options`, until the reader discovers others.
    subscription: Vec<String>,
    client: Client,
    member_id: String,
    member: Member,
    /// The topic name and index of each partition that the member has taken.
    names: BTreeMap<TopicIdPartition, Key>,
    ledger: Ledger,
    coordinator: Option<Coordinator>,
    calls: JoinSet<Done>,
    in_flight: InFlight,
    timing: Timing,
    /// The partitions that were last reported to the user.
    reported: Option<BTreeSet<TopicIdPartition>>,
    is_leaving: bool,
}

/// Which calls are in flight.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "four independent calls")]
struct InFlight {
    find: bool,
    heartbeat: bool,
    commit: bool,
    places: bool,
}

struct Timing {
    interval: Duration,
    heartbeat_at: MonoMillis,
    commit_at: MonoMillis,
    /// No call is made before this time, because one has just failed.
    retry_at: MonoMillis,
    /// How long heartbeats, commits and position lookups, respectively, have been failing.
    heartbeat_patience: Patience,
    commit_patience: Patience,
    place_patience: BTreeMap<TopicIdPartition, Patience>,
    empty_since: Option<MonoMillis>,
}

impl Session {
    pub(super) fn new(client: Client, options: MembershipOptions) -> Self {
        let now = clock::mono();
        Self {
            subscription: options.topics.clone(),
            options,
            client,
            member_id: Uuid::new_v4().to_string(),
            member: Member::new(),
            names: BTreeMap::new(),
            ledger: Ledger::default(),
            coordinator: None,
            calls: JoinSet::new(),
            in_flight: InFlight::default(),
            timing: Timing {
                interval: INTERVAL,
                heartbeat_at: now,
                commit_at: now,
                retry_at: now,
                heartbeat_patience: Patience::default(),
                commit_patience: Patience::default(),
                place_patience: BTreeMap::new(),
                empty_since: None,
            },
            reported: None,
            is_leaving: false,
        }
    }

    /// Records the reader's progress in the ledger.
    pub(super) fn follow(&mut self, progress: Progress) {
        for (id_partition, step) in progress {
            match step {
                Step::Printed(next) => self.ledger.printed(id_partition, next),
                Step::Moved(position) => self.ledger.moved(id_partition, position),
            }
        }
    }

    /// Starts the calls that are due.
    pub(super) fn act(&mut self, reader: &mut Reader) {
        let now = clock::mono();
        if now < self.timing.retry_at {
            return;
        }
        if self.coordinator.is_none() {
            self.find();
            return;
        }
        // A member cannot join without topics.
        if !reader.topics().is_empty() && self.subscription != reader.topics() {
            self.subscription = reader.topics().to_vec();
            self.member.resubscribe();
        }
        self.drop_replaced(reader);
        self.release(reader);
        self.start(reader);
        self.reset_unneeded_patience();
        if now >= self.timing.commit_at {
            self.commit(self.ledger.due());
        }
        if now >= self.timing.heartbeat_at || self.member.has_news() {
            self.beat();
        }
        self.report_assignment();
    }

    /// Waits for the next call to finish. Never completes while no call is in flight.
    pub(super) async fn next(&mut self) -> Done {
        match self.calls.join_next().await {
            // A panic in a task is a bug in this program, so propagate it.
            Some(done) => {
                done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
            }
            None => std::future::pending().await,
        }
    }

    /// When `act` may have something to do, if nothing else happens.
    pub(super) fn wake_at(&self) -> MonoMillis {
        let Timing {
            retry_at,
            heartbeat_at,
            commit_at,
            ..
        } = self.timing;
        if clock::mono() < retry_at {
            return retry_at;
        }
        let mut wake_at = MonoMillis::MAX;
        if self.coordinator.is_some() {
            if self.may_beat() {
                wake_at = wake_at.min(heartbeat_at);
            }
            if !self.in_flight.commit && !self.ledger.due().is_empty() {
                wake_at = wake_at.min(commit_at);
            }
        }
        wake_at
    }

    /// Whether a bounded reader has read all its assigned partitions, or has had no assignment for
    /// the whole timeout.
    pub(super) fn is_done(&mut self, reader: &Reader) -> bool {
        if !self.options.is_bounded || !self.member.is_settled() {
            return false;
        }
        if !self.member.held().is_empty() {
            self.timing.empty_since = None;
            return reader.is_idle();
        }
        let now = clock::mono();
        let since = *self.timing.empty_since.get_or_insert(now);
        now.since(since) >= self.client.timeout()
    }

    /// Commits the offsets of the printed records and leaves the group. Reading must have stopped.
    pub(super) async fn finish(&mut self, reader: &mut Reader) -> Result<()> {
        self.is_leaving = true;
        self.timing.commit_at = clock::mono();
        let committed = tokio::time::timeout(self.client.timeout(), self.settle_all(reader)).await;
        self.leave().await;
        match committed {
            Ok(outcome) => outcome,
            Err(_) => bail!(
                "group {}: the last offsets could not be committed within --timeout; records \
                 printed since the last commit will be read again",
                self.options.group
            ),
        }
    }

    async fn settle_all(&mut self, reader: &mut Reader) -> Result<()> {
        while self.in_flight.commit || !self.ledger.due().is_empty() {
            self.act(reader);
            let wake_at = self.wake_at();
            tokio::select! {
                done = self.next() => self.settle(done, reader)?,
                () = pause(wake_at) => {}
            }
        }
        Ok(())
    }

    async fn leave(&self) {
        let Some(coordinator) = &self.coordinator else {
            return;
        };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.options.group.as_str().into(),
            member_id: self.member_id.as_str().into(),
            member_epoch: LEAVING,
            ..ConsumerGroupHeartbeatRequest::default()
        };
        // If this request is lost, the other members get the partitions after the session timeout.
        let _ = tokio::time::timeout(LEAVE_WITHIN, coordinator.link.call(&request)).await;
    }

    /// Handles the result of a call.
    pub(super) fn settle(&mut self, done: Done, reader: &mut Reader) -> Result<()> {
        match done {
            Done::Found(found) => {
                self.in_flight.find = false;
                self.found(found)
            }
            Done::Heartbeat(outcome) => {
                self.in_flight.heartbeat = false;
                self.on_heartbeat_response(outcome, reader)
            }
            Done::Commit(offsets, outcomes) => {
                self.in_flight.commit = false;
                self.committed(&offsets, outcomes)
            }
            Done::Places(requested, places) => {
                self.in_flight.places = false;
                self.on_places_response(&requested, places, reader)
            }
        }
    }
}

/// Sending requests.
impl Session {
    fn find(&mut self) {
        if !std::mem::replace(&mut self.in_flight.find, true) {
            let client = self.client.clone();
            let group = self.options.group.clone();
            self.calls.spawn(calls::find(client, group));
        }
    }

    /// A member that is leaving does not rejoin.
    fn may_beat(&self) -> bool {
        !self.in_flight.heartbeat && (self.member.has_joined() || !self.is_leaving)
    }

    fn beat(&mut self) {
        let Some(coordinator) = self.coordinator.as_ref().filter(|_| self.may_beat()) else {
            return;
        };
        let link = coordinator.link.clone();
        let heartbeat = self.member.heartbeat();
        let names = || self.subscription.iter().map(|name| name.clone().into());
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.options.group.clone().into(),
            member_id: self.member_id.clone().into(),
            member_epoch: heartbeat.epoch,
            rebalance_timeout_ms: if heartbeat.is_full {
                REBALANCE_TIMEOUT_MS
            } else {
                -1
            },
            subscribed_topic_names: heartbeat.is_full.then(|| names().collect()),
            topic_partitions: heartbeat.held.as_deref().map(by_topic),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        self.calls.spawn(calls::beat(link, request));
        self.in_flight.heartbeat = true;
        self.timing.heartbeat_at = clock::mono().saturating_add(self.timing.interval);
    }

    fn speaker(&self) -> Speaker {
        Speaker {
            group: self.options.group.clone(),
            member: Some((self.member_id.clone(), self.member.epoch())),
        }
    }

    fn commit(&mut self, due: BTreeMap<TopicIdPartition, i64>) {
        if due.is_empty() || self.in_flight.commit {
            return;
        }
        let Some(coordinator) = &self.coordinator else {
            return;
        };
        let link = coordinator.link.clone();
        let named = due.into_iter().filter_map(|(id_partition, offset)| {
            let (name, _) = self.names.get(&id_partition)?;
            Some((group_partition(name, id_partition), offset))
        });
        let offsets: Offsets = named.collect_tree();
        self.calls
            .spawn(calls::commit(link, self.speaker(), offsets));
        self.in_flight.commit = true;
    }

    /// Stops reading the revoked partitions, commits their offsets, and then releases them.
    fn release(&mut self, reader: &mut Reader) {
        let id_partitions = self.member.to_release();
        if id_partitions.is_empty() {
            return;
        }
        for key in id_partitions
            .iter()
            .filter_map(|id_partition| self.names.get(id_partition))
        {
            reader.stop(key);
        }
        let due = self.ledger.due_of(&id_partitions);
        if !due.is_empty() {
            self.commit(due);
        } else if !self.in_flight.commit {
            self.member.released(&id_partitions);
            self.ledger.forget(&id_partitions);
            self.names
                .retain(|id_partition, _| !id_partitions.contains(id_partition));
        }
    }

    /// Looks up the start positions of newly assigned partitions.
    fn start(&mut self, reader: &mut Reader) {
        let id_partitions = self.member.to_start();
        if id_partitions.is_empty() || self.in_flight.places || self.is_leaving {
            return;
        }
        let Some(coordinator) = &self.coordinator else {
            return;
        };
        let link = coordinator.link.clone();
        let mut partitions = Vec::new();
        for id_partition in id_partitions {
            match reader.name_of(id_partition.0) {
                Some(name) => partitions.push(group_partition(name, id_partition)),
                // The coordinator knows the topic before this command does.
                None => reader.want_metadata(),
            }
        }
        if partitions.is_empty() {
            return;
        }
        let lookup = PlaceLookup {
            client: self.client.clone(),
            link,
            speaker: self.speaker(),
            reset: self.options.reset,
            first_topics: self.options.topics.clone(),
            isolation: self.options.isolation,
            is_bounded: self.options.is_bounded,
        };
        self.calls.spawn(calls::places(lookup, partitions));
        self.in_flight.places = true;
    }

    /// Stops reading a topic that was deleted and recreated. The coordinator will soon revoke the
    /// partitions of the old topic.
    fn drop_replaced(&self, reader: &mut Reader) {
        for ((id, _), key) in &self.names {
            if reader.id_of(&key.0).is_some_and(|known| known != *id) {
                reader.stop(key);
            }
        }
    }

    /// Resets the failure timers of position lookups and commits that are no longer needed.
    fn reset_unneeded_patience(&mut self) {
        let id_partitions = self.member.to_start();
        self.timing
            .place_patience
            .retain(|id_partition, _| id_partitions.contains(id_partition));
        if self.ledger.due().is_empty() {
            self.timing.commit_patience.reset();
        }
    }

    fn report_assignment(&mut self) {
        let held = self.member.held();
        if !self.member.is_settled() || self.reported.as_ref() == Some(held) || self.is_leaving {
            return;
        }
        let group = &self.options.group;
        let mut topics = BTreeMap::<&str, Vec<String>>::new();
        for (name, index) in held
            .iter()
            .filter_map(|id_partition| self.names.get(id_partition))
        {
            topics.entry(name).or_default().push(index.to_string());
        }
        let topics = topics.iter();
        let topics = topics.map(|(name, indexes)| format!("{name}:{}", indexes.join(",")));
        match topics.collect::<Vec<_>>().join(" ") {
            none if none.is_empty() => say(&format!(
                "group {group}: no partition for this member now, because all are assigned to other members"
            )),
            topics => say(&format!("group {group}: reading {topics}")),
        }
        self.reported = Some(held.clone());
    }
}

/// Handling responses.
impl Session {
    fn found(&mut self, found: Result<(Client, Coordinator), ClientError>) -> Result<()> {
        match found {
            Ok((client, coordinator)) => {
                self.client = client;
                self.coordinator = Some(coordinator);
                Ok(())
            }
            Err(ClientError::Refused { code, .. }) if verdict(code) != Verdict::Final => {
                self.on_heartbeat_failed(&Said(code))
            }
            Err(error) if error.is_transient() => self.on_heartbeat_failed(&error),
            Err(error) => Err(error.into()),
        }
    }

    fn on_heartbeat_response(
        &mut self,
        outcome: Result<Answer<ConsumerGroupHeartbeatRequest<'static>>, ClientError>,
        reader: &mut Reader,
    ) -> Result<()> {
        let answer = match outcome {
            Ok(answer) => answer,
            Err(ClientError::NoCommonVersion { address, .. }) => bail!(no_protocol(&address)),
            Err(error) if error.is_transient() => return self.on_heartbeat_failed(&error),
            Err(error) => return Err(error.into()),
        };
        let response = answer.decode()?;
        match response.error_code {
            ErrorCode::None => {
                self.timing.heartbeat_patience.reset();
                let millis = u64::try_from(response.heartbeat_interval_ms).unwrap_or_default();
                self.timing.interval = Duration::from_millis(millis).max(INTERVAL_MIN);
                self.timing.heartbeat_at = clock::mono().saturating_add(self.timing.interval);
                if let Some(id) = response.member_id {
                    self.member_id = id.into_owned();
                }
                let assignment = response.assignment.as_ref().map(assigned_partitions);
                self.member.accepted(response.member_epoch, assignment);
                Ok(())
            }
            // The broker has the API, but the consumer protocol is disabled.
            ErrorCode::UnsupportedVersion => match &self.coordinator {
                Some(coordinator) => bail!(no_protocol(coordinator.link.address())),
                None => bail!("{}", Said(ErrorCode::UnsupportedVersion)),
            },
            // Joining creates a missing group, so this group must exist with another protocol.
            code @ ErrorCode::GroupIdNotFound if !self.member.has_joined() => {
                let refusal = self.refusal(code, response.error_message.as_deref());
                bail!("{refusal}; if it is a share group, use --queue instead of --group")
            }
            code => match verdict(code) {
                Verdict::Fenced => {
                    self.fenced(reader);
                    Ok(())
                }
                Verdict::Elsewhere | Verdict::Later => self.on_heartbeat_failed(&Said(code)),
                Verdict::Gone | Verdict::Final => {
                    bail!(self.refusal(code, response.error_message.as_deref()))
                }
            },
        }
    }

    fn refusal(&self, code: ErrorCode, message: Option<&str>) -> String {
        let message = message.filter(|text| !text.is_empty());
        let message = message.unwrap_or_else(|| code.message());
        format!("group {}: {message} ({})", self.options.group, code.name())
    }

    /// Handles a failed heartbeat or coordinator lookup. Forgets the coordinator, because it may
    /// have moved to another broker.
    fn on_heartbeat_failed(&mut self, why: &dyn fmt::Display) -> Result<()> {
        self.member.on_heartbeat_failed();
        self.coordinator = None;
        self.pause();
        let limit = self.client.timeout();
        self.timing.heartbeat_patience.failed(limit, why)
    }

    fn pause(&mut self) {
        self.timing.retry_at = clock::mono().saturating_add(RETRY_BACKOFF);
    }

    fn fenced(&mut self, reader: &mut Reader) {
        for key in self.names.values() {
            reader.stop(key);
        }
        self.names.clear();
        self.ledger = Ledger::default();
        self.member.fenced();
        self.reset_unneeded_patience();
        self.reported = None;
        say(&format!(
            "warning: group {} has removed this member and reassigned its partitions; records \
             printed since the last commit may be read again",
            self.options.group
        ));
    }

    fn committed(
        &mut self,
        offsets: &Offsets,
        outcomes: Result<CommitOutcomes, ClientError>,
    ) -> Result<()> {
        let limit = self.client.timeout();
        let outcomes = match outcomes {
            Ok(outcomes) => outcomes,
            Err(error) if error.is_transient() => {
                self.coordinator = None;
                self.pause();
                return self.timing.commit_patience.failed(limit, &error);
            }
            Err(error) => return Err(error.into()),
        };
        let mut retry_code = None;
        for ((topic, index), offset) in offsets {
            let code = outcomes.get(&(topic.name.clone(), *index)).copied();
            let code = code.unwrap_or(ErrorCode::UnknownServerError);
            let id_partition = (topic.id, *index);
            match verdict(code) {
                _ if !code.is_error() => self.ledger.committed(id_partition, *offset),
                // The topic was deleted, so nobody will need this offset.
                Verdict::Gone => self.ledger.committed(id_partition, *offset),
                Verdict::Final => bail!("commit {}-{index}: {}", topic.name, Said(code)),
                Verdict::Elsewhere => {
                    self.coordinator = None;
                    retry_code = Some(code);
                }
                // The next heartbeat shows whether the member was fenced.
                Verdict::Fenced | Verdict::Later => {
                    self.timing.heartbeat_at = clock::mono();
                    retry_code = Some(code);
                }
            }
        }
        if let Some(code) = retry_code {
            self.pause();
            return self.timing.commit_patience.failed(limit, &Said(code));
        }
        self.timing.commit_patience.reset();
        self.timing.commit_at = clock::mono().saturating_add(COMMIT_EVERY);
        Ok(())
    }

    fn on_places_response(
        &mut self,
        requested: &[GroupPartition],
        places: Result<Places, ClientError>,
        reader: &mut Reader,
    ) -> Result<()> {
        let error = match places {
            Ok(places) => {
                let mut places = places.into_iter();
                return places.try_for_each(|(partition, place)| match place {
                    Ok(place) => {
                        self.read(partition, place, reader);
                        Ok(())
                    }
                    Err(code) => self.refused(&partition, code),
                });
            }
            Err(error) => error,
        };
        match &error {
            ClientError::Refused { code, .. } => match verdict(*code) {
                Verdict::Elsewhere => self.coordinator = None,
                Verdict::Final => return Err(error.into()),
                // The next heartbeat updates the member's epoch and assignment.
                Verdict::Fenced | Verdict::Later | Verdict::Gone => {
                    self.timing.heartbeat_at = clock::mono();
                }
            },
            error if error.is_transient() => self.coordinator = None,
            _ => return Err(error.into()),
        }
        let mut requested = requested.iter();
        requested.try_for_each(|partition| self.on_place_failed(partition, &error))
    }

    /// Handles a failed position lookup for one partition. The other partitions are still read.
    fn refused(&mut self, partition: &GroupPartition, code: ErrorCode) -> Result<()> {
        let (topic, index) = partition;
        let why = format!("{}-{index}: {}", topic.name, Said(code));
        match verdict(code) {
            Verdict::Elsewhere => self.coordinator = None,
            Verdict::Final => bail!(why),
            // The next heartbeat updates the member's epoch and assignment.
            Verdict::Fenced | Verdict::Gone => self.timing.heartbeat_at = clock::mono(),
            // The lookup is retried, at the same leader or a new one.
            Verdict::Later => {}
        }
        self.on_place_failed(partition, &why)
    }

    fn on_place_failed(
        &mut self,
        partition: &GroupPartition,
        why: &dyn fmt::Display,
    ) -> Result<()> {
        let (topic, index) = partition;
        self.pause();
        let limit = self.client.timeout();
        let patience = self.timing.place_patience.entry((topic.id, *index));
        patience.or_default().failed(limit, why)
    }

    fn read(&mut self, partition: GroupPartition, place: Place, reader: &mut Reader) {
        let (topic, index) = partition;
        let id_partition = (topic.id, index);
        // The partition may have been revoked while the lookup was in flight.
        if self.is_leaving || !self.member.start(id_partition) {
            return;
        }
        let Place {
            position,
            committed,
            until,
        } = place;
        let key: Key = (topic.name.into(), index);
        if let Some(gone) = committed.filter(|committed| *committed != position) {
            say_moved(&key, gone, position);
        }
        self.ledger.start(id_partition, position, committed);
        self.names.insert(id_partition, key.clone());
        reader.read(key, Cursor::new(position, until));
    }
}

fn no_protocol(address: &HostPort) -> String {
    format!(
        "{address} does not serve the consumer group protocol of KIP-848 (ConsumerGroupHeartbeat), which --group needs: \
         Kafka has it from 4.0 on; leave --group out to read without a group"
    )
}

fn group_partition(name: &str, id_partition: TopicIdPartition) -> GroupPartition {
    let (id, index) = id_partition;
    let name = name.to_owned();
    (GroupTopic { name, id }, index)
}

fn by_topic(id_partitions: &[TopicIdPartition]) -> Vec<RequestedTopicPartitions> {
    let mut topics = BTreeMap::<Uuid, Vec<i32>>::new();
    for (topic_id, index) in id_partitions {
        topics.entry(*topic_id).or_default().push(*index);
    }
    let topics = topics.into_iter();
    let topics = topics.map(|(topic_id, partitions)| RequestedTopicPartitions {
        topic_id,
        partitions,
    });
    topics.collect()
}

fn assigned_partitions(assignment: &Assignment) -> BTreeSet<TopicIdPartition> {
    let topics = assignment.topic_partitions.iter();
    let id_partitions = topics.flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| (topic.topic_id, *index))
    });
    id_partitions.collect_tree()
}

#[cfg(test)]
mod tests {
    use ottla_client::Metadata;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    /// A new failure must not inherit the timer of an earlier failure that no longer matters.
    #[test]
    fn patience_begins_anew_after_trouble_that_vanished() {
        let client = Client::new(Vec::new(), LIMIT, std::sync::Arc::default());
        let options = MembershipOptions {
            group: "g".to_owned(),
            topics: vec!["t".to_owned()],
            reset: At::Latest,
            isolation: Isolation::ReadUncommitted,
            is_bounded: false,
        };
        let mut session = Session::new(client.clone(), options);
        let mut reader = Reader::of_member(
            client,
            Isolation::ReadUncommitted,
            Metadata::default(),
            At::Latest,
        );
        let partition = group_partition("t", (Uuid::from_u128(7), 0));
        let fail = |session: &mut Session| {
            let (topic, index) = &partition;
            session.ledger.start((topic.id, *index), 0, None);
            session.timing.commit_patience.failed(LIMIT, &"x").unwrap();
            session.on_place_failed(&partition, &"x").unwrap();
        };
        let is_calm = |session: &Session| {
            session.timing.commit_patience == Patience::default()
                && session.timing.place_patience.is_empty()
        };
        fail(&mut session);
        assert!(!is_calm(&session));
        session.fenced(&mut reader);
        assert!(is_calm(&session));
        // The partitions whose lookup and commit failed now belong to other members.
        fail(&mut session);
        session.ledger = Ledger::default();
        session.reset_unneeded_patience();
        assert!(is_calm(&session));
    }
}
