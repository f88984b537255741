//! Copies the groups' offsets in each sync. The sync reads the source's groups and log end offsets,
//! and stores the set of offsets that `pending` chooses.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, ensure};
use ottla_client::mirror::PartitionState;
use ottla_client::{At, Metadata};
use ottla_metadata::mirror::{MirroredTopic, Phase};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_telemetry::listing::listed;
use tokio::time::{Instant, sleep};

use super::listing::LocalGroups;
use super::pending::{self, Choice, Cover, Goals, Log, Logs, Present, Waiting};
use super::position::Group;
use super::{Groups, Occasion, is_exact};
use crate::complete::named;
use crate::local::{find, topics_of};
use crate::partition::{Offsets, TopicPartition};
use crate::source::partitions_of;
use crate::status::{Gathered, Scope};
use crate::sync::Syncer;
use crate::sync::topics::{self, is_same_topic};

/// Even a copy that keeps up needs a moment for the latest records. The sync checks the logs again
/// after each of these pauses, in milliseconds.
const PAUSES_MS: [u64; 3] = [50, 200, 750];

/// The source's groups at one moment.
struct Reading {
    groups: Groups,
    /// The source's topics, read just after the groups. If a topic was deleted in between, its
    /// offsets were deleted with it.
    metadata: Metadata,
    goals: Goals,
    incarnation: Option<String>,
    at: Instant,
}

/// A reading whose offsets are not stored yet, because the copy still lacks records.
struct Pending {
    reading: Rc<Reading>,
    /// The local logs at the last sync.
    logs: Logs,
    stalled_since: Option<Instant>,
}

/// The state that one sync passes on to the next.
#[derive(Default)]
pub(crate) struct Memory {
    /// Each group of the source as it was last copied.
    pub(super) source: BTreeMap<String, Group>,
    pub(super) renewed_at: Option<Instant>,
    pending: Option<Pending>,
    stored: Option<Rc<Reading>>,
    is_confirmed: Option<bool>,
}

impl Memory {
    /// The newest groups of the source that are still in memory.
    pub(crate) fn latest(&self) -> Option<&Groups> {
        let pending = self.pending.as_ref().map(|it| &it.reading);
        pending.or(self.stored.as_ref()).map(|it| &it.groups)
    }

    /// Whether the copy had all records that the stored offsets depend on. `None` until this sync
    /// task has stored offsets.
    pub(crate) const fn is_confirmed(&self) -> Option<bool> {
        self.is_confirmed
    }
}

impl Pending {
    fn observe(&mut self, latest: &Goals, logs: &Logs) -> Waiting {
        let goals = &self.reading.goals;
        let awaited = pending::lacking(goals, latest, &self.logs);
        // Measure a stall from the check that first finds it, because the source may have been
        // unreachable before that check.
        if pending::has_advanced(&awaited, &self.logs, logs) {
            self.stalled_since = None;
        } else {
            self.stalled_since.get_or_insert_with(Instant::now);
        }
        self.logs.clone_from(logs);
        Waiting {
            cover: pending::cover(&pending::lacking(goals, latest, logs), logs),
            age: self.reading.at.elapsed(),
            stalled_for: self.stalled_since.map_or(Duration::ZERO, |it| it.elapsed()),
        }
    }
}

impl Reading {
    async fn of(sync: &mut Syncer<'_>, groups: Groups) -> Result<Self> {
        let metadata = sync.source.metadata(None).await?;
        let image = sync.local.image();
        let mirror = find(&image, sync.name)?;
        let wanted = topics::wanted(&image, sync.name, mirror, &sync.selection, &metadata);
        let mut partitions = partitions_of(&metadata, &wanted);
        if groups
            .of_topics(&wanted.iter().map(String::as_str).collect_tree())
            .is_empty()
        {
            partitions.clear();
        }
        // A leader that does not answer leaves its partitions without a goal.
        let (ends, _) = sync.source.offsets(&partitions, At::Latest).await;
        let goals = partitions.into_iter().map(|key| {
            let end = ends.get(&key).copied();
            (key, end)
        });
        Ok(Self {
            groups,
            goals: goals.collect_tree(),
            metadata,
            incarnation: sync.incarnation.clone(),
            at: Instant::now(),
        })
    }

    fn ends(&self) -> Offsets {
        let known = self.goals.iter();
        known
            .filter_map(|(key, end)| Some((key.clone(), (*end)?)))
            .collect_tree()
    }

    fn lacking(&self, logs: &Logs) -> Vec<&TopicPartition> {
        pending::lacking(&self.goals, &self.goals, logs)
    }

    fn cover(&self, logs: &Logs) -> Cover {
        pending::cover(&self.lacking(logs), logs)
    }

    /// Whether the local topic is a copy of the source topic that had this name at the reading.
    fn knows(&self, topic: &TopicImage, state: &MirroredTopic) -> bool {
        let source = self.metadata.topics.get(&**topic.name());
        source.is_some_and(|it| is_same_topic(state, it))
    }
}

/// Copies the offsets of `groups`, which were just read from the source, or those of an earlier
/// sync.
pub(crate) async fn follow(sync: &mut Syncer<'_>, groups: Groups) -> Result<()> {
    let local = sync.local;
    let latest = Rc::new(Reading::of(sync, groups).await?);
    latest.groups.report_repeats(sync, &latest.ends());
    let mut gathered = local.gather(Some(sync.name), Scope::Broker).await?;
    let mut logs = logs_of(sync, &gathered, &latest);
    for pause in PAUSES_MS {
        if latest.cover(&logs) != Cover::Behind {
            break;
        }
        sleep(Duration::from_millis(pause)).await;
        gathered = local.gather(Some(sync.name), Scope::Broker).await?;
        logs = logs_of(sync, &gathered, &latest);
    }
    let present = present(sync, &latest, &logs).await?;
    ensure!(
        local.broker.has_controller(),
        "this broker has lost contact with the controller"
    );
    let is_confirmed = choose_reading(sync, &latest, logs, present);
    let mut versions = local.broker.metadata.versions();
    let image = local.image();
    let copies = copies_of(&image, sync.name, &latest);
    let bounds_of = |reading: &Reading| {
        let known = copies
            .iter()
            .filter(|(topic, state)| reading.knows(topic, state));
        gathered.bounds(known.map(|(topic, _)| *topic))
    };
    latest.groups.check(&bounds_of(&latest), &mut sync.status);
    // While newer offsets are pending, store the previous ones again, so that they do not expire
    // and their problems stay in the status.
    let Some(reading) = sync.memory.stored.clone() else {
        return Ok(());
    };
    let was_exact = is_exact(sync);
    let name = sync.name;
    let is_frozen = |state: &MirroredTopic| state.phase != Phase::Following;
    if was_exact
        && topics_of(&image, name)
            .values()
            .any(|(_, it)| is_frozen(it))
    {
        return Ok(());
    }
    // Stop copying as soon as a promotion begins, because these offsets could overwrite newer ones.
    let promoted = versions.wait_for(|_| {
        let now = local.image();
        let has_left = |topic: &TopicImage| {
            now.mirrors()
                .topic(topic.id())
                .is_none_or(|it| is_frozen(it))
        };
        let is_writable = was_exact && now.mirrors().standby() != Some(name);
        is_writable || copies.iter().any(|(topic, _)| has_left(topic))
    });
    let bounds = bounds_of(&reading);
    let problems_before = sync.status.problems.len();
    // If the copying fails halfway, some groups have the new offsets and some the old ones.
    let were_confirmed = sync.memory.is_confirmed == Some(true);
    sync.memory.is_confirmed = Some(were_confirmed && is_confirmed);
    tokio::select! {
        biased;
        _ = promoted => return Ok(()),
        copied = reading.groups.copy(sync, &bounds, Occasion::Sync) => copied?,
    }
    if sync.status.problems.len() == problems_before {
        sync.memory.is_confirmed = Some(is_confirmed);
    }
    Ok(())
}

/// Chooses the reading to store and puts it into `Memory::stored`. Returns whether it is confirmed.
fn choose_reading(
    sync: &mut Syncer<'_>,
    latest: &Rc<Reading>,
    logs: Logs,
    present: Present,
) -> bool {
    let memory = &mut sync.memory;
    let is_outdated = |it: &Reading| it.incarnation != latest.incarnation;
    memory.pending.take_if(|it| is_outdated(&it.reading));
    memory.stored.take_if(|it| is_outdated(it));
    let waiting = memory
        .pending
        .as_mut()
        .map(|it| it.observe(&latest.goals, &logs));
    let choice = pending::choose(latest.cover(&logs), waiting, present);
    let is_confirmed = match choice {
        Choice::Latest { is_confirmed } => {
            memory.pending = None;
            memory.stored = Some(latest.clone());
            return is_confirmed;
        }
        Choice::Waiting { is_confirmed } => {
            memory.stored = memory.pending.take().map(|it| it.reading);
            is_confirmed
        }
        Choice::Neither => {
            let topics = latest
                .goals
                .keys()
                .map(|it| it.topic.as_str())
                .collect_tree();
            sync.status.notes.push(format!(
                "the latest offsets of the groups {} are not copied yet, because they wait for the records of {}",
                listed(latest.groups.of_topics(&topics)),
                named(latest.lacking(&logs).into_iter())
            ));
            present == Present::Confirmed
        }
    };
    memory.pending.get_or_insert_with(|| Pending {
        reading: latest.clone(),
        logs,
        stalled_since: None,
    });
    is_confirmed
}

async fn present(sync: &Syncer<'_>, latest: &Reading, logs: &Logs) -> Result<Present> {
    // Read the local groups only if the latest offsets would otherwise have to wait.
    if latest.cover(logs) == Cover::Behind {
        let mut client = sync.local.client();
        let mut here = LocalGroups::list(&mut client, &|_| true).await?;
        for (name, there) in &latest.groups.0 {
            if pending::awaits_first_offset(there, here.get(&mut client, name).await?, logs) {
                return Ok(Present::Lacking);
            }
        }
    }
    Ok(match sync.memory.is_confirmed {
        Some(true) => Present::Confirmed,
        Some(false) | None => Present::Unconfirmed,
    })
}

/// The local topics that are copies of the reading's topics, and still follow the source.
fn copies_of<'i>(
    image: &'i MetadataImage,
    mirror: &'i str,
    reading: &Reading,
) -> Vec<(&'i TopicImage, &'i MirroredTopic)> {
    let topics = topics_of(image, mirror).into_values();
    topics
        .filter(|(topic, state)| state.phase == Phase::Following && reading.knows(topic, state))
        .collect()
}

fn logs_of(sync: &Syncer<'_>, gathered: &Gathered, reading: &Reading) -> Logs {
    let image = sync.local.image();
    let mut logs = Logs::new();
    for (topic, _) in copies_of(&image, sync.name, reading) {
        for (index, report) in gathered.about(topic) {
            let log = report.and_then(|it| match it.status.state {
                PartitionState::Stopped => Some(Log::Stopped),
                _ => Offset::from_wire(it.status.end_offset?).map(Log::At),
            });
            logs.extend(log.map(|it| (TopicPartition::new(topic.name(), index), it)));
        }
    }
    logs
}
