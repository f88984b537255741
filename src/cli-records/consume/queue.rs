//! `ottla consume --queue`: reads as a member of a share group.
//!
//! - A record is acknowledged only after it has been printed and flushed.
//! - Every delivery counts towards a record's limit, so the command borrows no record that it will
//!   not print. It therefore asks one leader at a time, and the first signal lets the current fetch
//!   finish.

mod membership;
mod receipt;
mod session;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::patience::{Patience, may_pass};
use ottla_cli_base::say;
use ottla_cli_base::share::{self, Start};
use ottla_cli_base::stops::Stops;
use ottla_client::{Client, ClientError, Metadata, RETRY_BACKOFF, Topics, message};
use ottla_platform::shell::command_for;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::wording::is_overdue_download;
use tokio::time::{Instant, sleep, timeout};

use self::membership::Membership;
use self::receipt::Verdict;
use self::session::Session;
use super::Options;
use super::discovery::{self, Discovery};
use super::member::TopicIdPartition;
use super::printer::Printer;

/// How long one round over all leaders waits for records, after a round that found none.
const ROUND_WAIT: Duration = Duration::from_millis(300);
const RECORDS_PER_FETCH: u16 = 500;
/// If printing takes longer than this, the next fetch asks for one record, so that a slow reader
/// does not outlast the locks.
const SLOW_OUTPUT: Duration = Duration::from_millis(500);
/// Apache Kafka reports no start offset before the first acknowledgement, so `--exit` waits this
/// long for records there.
const UNREPORTED_WAIT: Duration = Duration::from_secs(10);
/// How long the command tries to leave its group cleanly.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// How often an idle member without `--exit` checks whether a problem is blocking its records.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// Tracks the messages that the command has already printed about rounds without records.
struct Idleness {
    began: Instant,
    next_look: Instant,
    has_explained_start: bool,
    problem: Option<String>,
}

struct Worker<'a> {
    options: &'a Options,
    client: Client,
    metadata: Metadata,
    discovery: Option<Discovery>,
    refreshed_at: Instant,
    membership: Membership,
    sessions: BTreeMap<i32, Session>,
    /// The maximum number of records to request in the next fetch.
    fetch_records_max: u16,
    /// When the latest records arrived.
    last_loan: Option<Instant>,
    /// Whether the latest acknowledgement lacks its confirmation.
    is_unconfirmed: bool,
}

pub(super) async fn run(
    options: &Options,
    group: &str,
    mut client: Client,
    metadata: Metadata,
    partitions: Vec<(String, i32)>,
    discovery: Option<Discovery>,
    printer: &mut Printer,
) -> Result<()> {
    if options.from_beginning {
        match share::start_at_beginning(&mut client, group, partitions).await? {
            Start::Set => {}
            Start::Kept => say(&format!(
                "note: --from-beginning has no effect: {}",
                share::how_to_start_over(group)
            )),
            Start::Occupied => bail!(
                "--from-beginning cannot set the start of group {group} while it has members; leave the flag out, \
                 after `{} share.auto.offset.reset=earliest`",
                command_for("group config set", group, "")
            ),
        }
    }
    let mut worker = Worker {
        options,
        client,
        metadata,
        discovery,
        refreshed_at: Instant::now(),
        membership: Membership::new(group),
        sessions: BTreeMap::new(),
        fetch_records_max: if options.release {
            RECORDS_PER_FETCH
        } else {
            1
        },
        last_loan: None,
        is_unconfirmed: false,
    };
    let mut signals = Stops::listen()?;
    let is_stopping = Cell::new(false);
    let work = async {
        let outcome = worker.read(printer, &is_stopping).await;
        if timeout(STOP_WITHIN, worker.leave()).await.is_err() {
            say("warning: the group keeps this member until its session times out");
        }
        outcome
    };
    let forced_stop = async {
        signals.next().await;
        is_stopping.set(true);
        let _ = timeout(STOP_WITHIN, signals.next()).await;
    };
    tokio::select! {
        outcome = work => outcome,
        () = forced_stop => bail!("stopped without leaving the group; the last records may be delivered again"),
    }
}

impl Worker<'_> {
    async fn read(&mut self, printer: &mut Printer, is_stopping: &Cell<bool>) -> Result<()> {
        let mut patience = Patience::default();
        let mut wait = Duration::ZERO;
        let mut idleness = Idleness {
            began: Instant::now(),
            next_look: Instant::now(),
            has_explained_start: false,
            problem: None,
        };
        while !printer.is_full() && !is_stopping.get() {
            // Another round would get the released records again, until they reach their delivery
            // limit.
            if self.options.release && self.last_loan.is_some() {
                say(
                    "each released record has used up one delivery attempt, and is not delivered again if that was its last",
                );
                break;
            }
            match self.round(printer, wait).await {
                Ok(has_records) => {
                    patience.reset();
                    let is_idle = !has_records && !wait.is_zero();
                    if is_idle && self.is_done(&mut idleness).await? {
                        break;
                    }
                    wait = if has_records {
                        Duration::ZERO
                    } else {
                        ROUND_WAIT
                    };
                }
                Err(error) if may_pass(&error) => {
                    patience
                        .failed(self.client.timeout(), &message(&error))
                        .context(
                            "the queue is unavailable (`ottla cluster health` shows the state of \
                             the nodes)",
                        )?;
                    sleep(RETRY_BACKOFF).await;
                    self.refresh().await?;
                }
                Err(error) => return Err(error),
            }
        }
        if self.is_unconfirmed {
            bail!("the acknowledgement of the last records was not confirmed");
        }
        Ok(())
    }

    /// Fetches once from each leader, and returns whether any had records. A leader that fails does
    /// not exclude the others.
    async fn round(&mut self, printer: &mut Printer, wait: Duration) -> Result<bool> {
        if self.discovery.is_some() && self.refreshed_at.elapsed() >= discovery::INTERVAL {
            self.refresh().await?;
        }
        let topics: Vec<_> = self.metadata.topics.keys().cloned().collect();
        self.membership.keep(&mut self.client, &topics).await?;
        let mut leaders = BTreeMap::<i32, Vec<TopicIdPartition>>::new();
        let mut failure = None;
        for &id_partition in self.membership.assignment() {
            match self.leader_of(id_partition) {
                Ok(leader) => leaders.entry(leader).or_default().push(id_partition),
                Err(error) => failure = Some(error.into()),
            }
        }
        if leaders.is_empty() {
            sleep(wait).await;
            self.refresh().await?;
        }
        let wait = wait / u32::try_from(leaders.len().max(1))?;
        let mut has_records = false;
        for (leader, id_partitions) in leaders {
            if printer.is_full() {
                break;
            }
            match self.visit(leader, id_partitions, wait, printer).await {
                Ok(has_some) => has_records |= has_some,
                Err(error) if may_pass(&error) => {
                    if let Some(ClientError::Told { code, .. }) = error.downcast_ref() {
                        self.client.note_refusal(leader, *code);
                    }
                    failure = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        failure.map_or(Ok(has_records), Err)
    }

    fn leader_of(&self, id_partition: TopicIdPartition) -> Result<i32, ClientError> {
        let (id, partition) = id_partition;
        let topic = self
            .metadata
            .topics
            .iter()
            .find(|(_, topic)| topic.id == id);
        let leader = topic.and_then(|(_, topic)| topic.partitions.get(&partition)?.leader);
        leader.ok_or_else(|| ClientError::Partition {
            topic: topic.map_or_else(|| id.to_string(), |(name, _)| name.clone()),
            partition,
            code: ErrorCode::LeaderNotAvailable,
        })
    }

    /// Borrows records from one leader, prints them and acknowledges them.
    async fn visit(
        &mut self,
        leader: i32,
        id_partitions: Vec<TopicIdPartition>,
        wait: Duration,
        printer: &mut Printer,
    ) -> Result<bool> {
        let link = self.client.broker(leader)?;
        let session = self
            .sessions
            .entry(leader)
            .or_insert_with(|| Session::new(&self.membership));
        let answer = session
            .fetch(
                &link,
                id_partitions,
                printer.room(self.fetch_records_max),
                wait,
            )
            .await?;
        let verdict = match (self.options.release, self.options.reject) {
            (true, _) => Verdict::Release,
            (_, true) => Verdict::Reject,
            _ => Verdict::Accept,
        };
        let received = Instant::now();
        let (topics, outcome) = receipt::print(&answer.decode()?, &self.metadata, printer, verdict);
        printer.flush()?;
        let has_records = !topics.is_empty();
        if has_records {
            self.last_loan = Some(received);
            self.fetch_records_max = if received.elapsed() < SLOW_OUTPUT {
                RECORDS_PER_FETCH.min(self.fetch_records_max * 2)
            } else {
                1
            };
            let acknowledged = session.acknowledge(&link, topics).await;
            self.is_unconfirmed = acknowledged.is_err();
            if let Err(error) = acknowledged {
                say(&format!(
                    "warning: records that were printed may be delivered again: {}",
                    message(&error)
                ));
            }
        }
        outcome.map(|()| has_records)
    }

    /// Looks the topics and their leaders up again. Fails if a topic that the user has named is
    /// deleted.
    async fn refresh(&mut self) -> Result<()> {
        self.refreshed_at = Instant::now();
        let names = &self.options.topics;
        let topics = match self.discovery {
            Some(_) => Topics::All,
            None => Topics::Named {
                names,
                may_create: false,
            },
        };
        let metadata = match self.client.metadata(topics).await {
            Ok(metadata) => metadata,
            Err(error) if error.is_transient() => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        if let Some(discovery) = &self.discovery {
            self.metadata = discovery.select(&self.metadata, metadata);
            return Ok(());
        }
        self.metadata = metadata;
        for name in names {
            self.metadata.existing(name)?;
        }
        Ok(())
    }

    /// Explains a round without records, and returns whether `--exit` applies.
    async fn is_done(&mut self, idleness: &mut Idleness) -> Result<bool> {
        let exits = self.options.exit;
        if self.membership.assignment().is_empty()
            || (!exits && Instant::now() < idleness.next_look)
        {
            return Ok(false);
        }
        idleness.next_look = Instant::now() + LOOK_INTERVAL;
        let group = self.membership.group();
        let mut partitions = match share::partitions(&mut self.client, group).await {
            Err(error) if exits => return Err(error),
            found => found.unwrap_or_default(),
        };
        partitions.retain(|(topic, _), _| self.metadata.topics.contains_key(topic));
        let idle_for = self.last_loan.unwrap_or(idleness.began).elapsed();
        // Such records count as waiting, but no member receives them.
        let problem = partitions.values().find_map(|one| one.problem.clone());
        if let Some(problem) = &problem {
            let may_end = is_overdue_download(problem) && idle_for < self.client.timeout();
            if exits && !may_end {
                bail!("group {group} cannot finish its records: {problem}");
            }
            if idleness.problem.as_ref() != Some(problem) {
                say(&format!("warning: group {group}: {problem}"));
            }
        }
        idleness.problem = problem;
        let has_backlog = partitions
            .values()
            .any(|one| one.counts.waiting.unwrap_or(0) > one.counts.delayed.unwrap_or(0));
        if self.last_loan.is_none() && !has_backlog && !idleness.has_explained_start {
            idleness.has_explained_start = true;
            say(&format!(
                "group {group} has no record for this member now; a share group starts at the end of a topic \
                 unless `ottla queue create` made it, {}",
                share::how_to_move(group)
            ));
        }
        let has_counts = partitions.values().any(|one| one.counts.waiting.is_some());
        let has_waited = !has_counts && idle_for >= UNREPORTED_WAIT;
        // The partitions of other members count too.
        Ok(exits
            && partitions.values().all(|one| {
                let is_unread = one.start_offset.is_none() && !one.error.is_error();
                (is_unread && has_waited) || one.counts.waiting.or(one.lag) == Some(0)
            }))
    }

    async fn leave(&mut self) {
        for (leader, session) in &self.sessions {
            if let Ok(link) = self.client.broker(*leader) {
                session.close(&link).await;
            }
        }
        if let Err(error) = self.membership.leave(&mut self.client).await {
            say(&format!(
                "warning: the group keeps this member until its session times out: {error}"
            ));
        }
    }
}
