//! Keeps everything but the records equal to the source: topics, partitions, settings, ACLs, quotas
//! and offsets.
//!
//! One broker does this at intervals, and a promotion does it once more.

pub(crate) mod access;
pub(crate) mod acls;
pub(crate) mod defaults;
pub(crate) mod differences;
pub(crate) mod group_settings;
pub(crate) mod groups;
pub(crate) mod schedules;
pub(crate) mod schemas;
pub(crate) mod settings;
pub(crate) mod topics;
pub(crate) mod users;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use ottla_broker::apply::topic_config;
use ottla_client::mirror::{Inventory, OffsetRange, SyncStatus};
use ottla_client::{Metadata, RETRY_BACKOFF};
use ottla_metadata::acl::{Acl, Permission, ResourceType};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{
    Mirror, MirrorChange, MirrorState, PasswordPair, Phase, SourceTopic, Stop,
};
use ottla_metadata::{MetadataImage, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::pace::Backoff;
use ottla_telemetry::clock;
use tokio::time::{Instant, sleep};

use self::access::{Access, Here};
use self::groups::{Groups, Memory};
use self::topics::{Comparison, is_same_topic};
use super::history;
use super::local::{Local, Refused, find, topics_of};
use super::selection::{Selection, is_chosen};
use super::source::{Source, explained};
use super::standby::check_resumable;
use super::status::{Gathered, Scope};
use crate::failover::aborts;
use crate::failover::reversal::{self, Plan};

/// The initial delay after a round that has a problem, or whose offsets are ahead of the first copy
/// of the records. The delay doubles up to the sync interval.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// The progress of a compacted topic is stored four times in each `delete.retention.ms`, but not
/// more often than this.
const STORE_EVERY_MIN: Duration = Duration::from_secs(5);

/// How long the sync waits for the lanes to connect. A lane retries its source at least every two
/// seconds.
const LANES_CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// The broker that carries out a forced promotion gets this long to abort the transactions itself.
const ABORTS_OVERDUE: Duration = Duration::from_secs(30);

/// The results of the last round.
#[derive(Clone, Default)]
pub(super) struct Findings {
    pub(super) status: SyncStatus,
    pub(super) late_writes: BTreeMap<String, Vec<OffsetRange>>,
}

/// Runs until it is dropped.
pub(super) async fn run(
    local: Local,
    name: Arc<str>,
    mirror: Arc<Mirror>,
    findings: Rc<RefCell<Findings>>,
) {
    let mut sync = match Syncer::new(&local, &name, &mirror) {
        Ok(sync) => sync,
        Err(error) => {
            return findings
                .borrow_mut()
                .status
                .problems
                .push(error.to_string());
        }
    };
    let interval = Duration::from_millis(mirror.options.sync_interval_ms);
    let mut backoff = Backoff::new(RETRY_AFTER, interval);
    let mut last_whole = SyncStatus::default();
    loop {
        let began = clock::wall();
        let before = findings.borrow().clone();
        let mut late_writes = before.late_writes.clone();
        let round = sync.round(&mut late_writes).await;
        if round.is_ok() {
            last_whole = sync.status.clone();
        }
        if round.is_err() {
            sync.status.differences.clone_from(&last_whole.differences);
            sync.status.hidden_topics = last_whole.hidden_topics;
        }
        sync.note(round);
        // Keep the findings of the last complete round, because a forced promotion has to print
        // them after the source has failed.
        for (now, earlier) in [
            (&mut sync.status.problems, &last_whole.problems),
            (&mut sync.status.notes, &last_whole.notes),
        ] {
            let known: BTreeSet<_> = now.iter().cloned().collect_tree();
            now.extend(earlier.iter().filter(|it| !known.contains(*it)).cloned());
        }
        let mut status = std::mem::take(&mut sync.status);
        let is_confirmed = sync.memory.is_confirmed();
        status.offsets_confirmed = is_confirmed.unwrap_or(before.status.offsets_confirmed);
        let is_fine = status.problems.is_empty();
        let is_synced = is_fine && mirror.state == MirrorState::Running;
        status.synced_at_ms = is_synced
            .then(|| began.as_millis())
            .or(before.status.synced_at_ms);
        for problem in status
            .problems
            .iter()
            .filter(|it| !before.status.problems.contains(it))
        {
            tracing::warn!(mirror = %name, "{}", ottla_client::printable(problem));
        }
        for topic in late_writes
            .keys()
            .filter(|it| !before.late_writes.contains_key(*it))
        {
            tracing::warn!(mirror = %name, topic, "the source has records that the promoted topic does not have");
        }
        findings.replace(Findings {
            status,
            late_writes,
        });
        if is_fine && sync.has_caught_up {
            backoff.reset();
            sleep(interval).await;
        } else {
            sleep(backoff.fail()).await;
        }
    }
}

/// Compares one mirror with its source, and collects the results in `status`.
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Syncer<'a> {
    pub(super) local: &'a Local,
    pub(super) name: &'a str,
    pub(super) source: Source,
    pub(super) selection: Selection,
    pub(super) status: SyncStatus,
    pub(super) is_standby: bool,
    copies_groups: bool,
    /// Whether the controller only validates the changes, without applying them.
    pub(super) is_dry_run: bool,
    /// Whether confirmed offsets have been stored at least once. Until then, the stored offsets may
    /// have been clamped to the local logs.
    has_caught_up: bool,
    /// The source's incarnation at the start of the comparison, if the source reports one.
    pub(super) incarnation: Option<String>,
    /// The source's inventory in this comparison, if the source provides one.
    pub(super) inventory: Option<Inventory>,
    /// The digests of the source's users and of the local users, as of the last comparison that
    /// found nothing for the standby to copy.
    pub(super) settled_users: Option<(u64, u64)>,
    /// The password fingerprints of a new mirror that is not stored yet.
    pub(super) first_passwords: Option<Vec<PasswordPair>>,
    /// Whether the last round gave up waiting for the lanes.
    has_awaited_lanes: bool,
    pub(super) lacks_start_since: BTreeMap<TopicId, Instant>,
    pub(super) memory: Memory,
}

impl<'a> Syncer<'a> {
    pub(super) fn new(local: &'a Local, name: &'a str, mirror: &Mirror) -> Result<Self> {
        let mut sync = Self::ordinary(local, name, mirror)?;
        if local.image().mirrors().is_standby(name) {
            sync.become_standby();
        }
        Ok(sync)
    }

    pub(super) fn become_standby(&mut self) {
        self.is_standby = true;
        self.selection = Selection::everything();
    }

    /// Creates a syncer for an ordinary mirror, even if the existing mirror of this name is a
    /// standby.
    pub(super) fn ordinary(local: &'a Local, name: &'a str, mirror: &Mirror) -> Result<Self> {
        let selection = Selection::of(&mirror.options)?;
        Ok(Self {
            local,
            name,
            source: Source::of(&local.broker, mirror)?,
            selection,
            status: SyncStatus::default(),
            copies_groups: mirror.options.copy_groups,
            is_dry_run: false,
            incarnation: None,
            is_standby: false,
            inventory: None,
            settled_users: None,
            first_passwords: None,
            has_awaited_lanes: false,
            lacks_start_since: BTreeMap::new(),
            memory: Memory::default(),
            has_caught_up: !mirror.options.copy_groups || mirror.state != MirrorState::Running,
        })
    }

    fn note(&mut self, result: Result<()>) {
        self.status
            .problems
            .extend(result.err().map(|error| format!("{error:#}")));
    }

    /// Turns the problems that were found into an error.
    pub(super) fn check(&self) -> Result<()> {
        ensure!(
            self.status.problems.is_empty(),
            self.status.problems.join(". ")
        );
        Ok(())
    }

    pub(super) async fn round(
        &mut self,
        late_writes: &mut BTreeMap<String, Vec<OffsetRange>>,
    ) -> Result<()> {
        let local = self.local;
        let gathered = local.gather(Some(self.name), Scope::Broker).await?;
        gathered.add_disk_faults(&mut self.status);
        self.store_missed(&gathered).await?;
        self.store_progress(&gathered).await?;
        reversal::forget_finished(local, self.name, &gathered).await?;
        self.note(aborts::finish(local, self.name, ABORTS_OVERDUE).await);
        let state = find(&local.image(), self.name)?.state;
        let mut metadata = match self.source.metadata(None).await {
            Err(error) if state == MirrorState::Promoted => {
                self.status.notes.push(format!(
                    "the mirror cannot check the source for late writes: {error}"
                ));
                return Ok(());
            }
            metadata => metadata.inspect_err(|_| self.has_awaited_lanes = false)?,
        };
        self.find_late_writes(&metadata, late_writes).await;
        self.find_late_topics(&metadata).await?;
        schemas::note_if_left_out(self, &metadata);
        if state != MirrorState::Promoted {
            self.check_origin(&mut metadata).await?;
        } else if self.is_standby {
            self.inventory = self.source.inventory().await.ok().flatten();
            self.note_writable_source();
        }
        if state == MirrorState::Running {
            check_resumable(&local.image(), self.name)?;
            self.await_lanes(&metadata).await?;
            let access = self.sync_access(&metadata).await;
            // If the ACLs could not be copied, sync only the existing topics. A new topic must not
            // exist before its Denies do.
            let known: Vec<_> = topics_of(&local.image(), self.name)
                .into_keys()
                .filter(|_| access.is_err())
                .map(str::to_owned)
                .collect();
            if access.is_ok() || !known.is_empty() {
                let topics = self.sync_topics(&metadata, &known).await;
                self.note(topics);
            }
            self.note(
                access.map_err(|error| anyhow!("{error:#}; no new topic is copied until then")),
            );
            let starts = self.sync_starts(&gathered).await;
            self.note(starts);
            for topic in gathered.topics(&local.image(), self.name, &self.status) {
                let lacking = topic.partitions.iter().filter(|it| !it.missing.is_empty());
                self.status
                    .lacking
                    .extend(lacking.map(|it| format!("{}-{}", topic.name, it.partition)));
            }
            self.sync_offsets().await?;
            self.compare_the_rest().await?;
        }
        Ok(())
    }

    /// Whether the mirror would notice from the source's metadata that it is another cluster, or
    /// has gone back in time.
    pub(super) fn knows_position(&self) -> bool {
        self.inventory.is_some() && self.local.image().supports(Feature::Standby)
    }

    /// X8: without a known position of the source, only the logs can show a contradiction. The sync
    /// then waits for the leaders to compare their logs before it copies any right.
    async fn await_lanes(&mut self, source: &Metadata) -> Result<()> {
        if self.knows_position() {
            return Ok(());
        }
        let deadline = Instant::now() + LANES_CONNECT_WITHIN;
        loop {
            let gathered = self.local.gather(Some(self.name), Scope::Broker).await?;
            self.store_progress(&gathered).await?;
            self.check_halt()?;
            let is_waiting = gathered.is_waiting_for(source);
            if !is_waiting || self.has_awaited_lanes || Instant::now() >= deadline {
                self.has_awaited_lanes = is_waiting;
                return Ok(());
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Remembers and reports the records that the source deleted before they were copied.
    pub(super) async fn store_missed(&mut self, gathered: &Gathered) -> Result<()> {
        self.local
            .edit_history(self.name, &|image, it| {
                gathered.add_missed(image, &mut it.missed);
            })
            .await?;
        let image = self.local.image();
        let mut all = history::of(&image, self.name).missed;
        gathered.add_missed(&image, &mut all);
        for missed in all {
            let Some(topic) =
                TopicId::from_wire(missed.topic).and_then(|id| image.topics().by_id(id))
            else {
                continue;
            };
            let range = format!(
                "{}-{} from {} to {}",
                topic.name(),
                missed.partition,
                missed.first,
                missed.last
            );
            let is_open = !missed.is_accepted
                && image.supports(Feature::Failover)
                && image.mirrors().writer_of(topic.id()).is_some();
            let way_out = if is_open {
                "; accept that with `ottla mirror resume`"
            } else {
                ""
            };
            self.status.notes.push(format!(
                "the source deleted records before the mirror could copy them: {range}{way_out}"
            ));
            self.status.missed.extend(is_open.then_some(range));
        }
        Ok(())
    }

    /// Stores the partitions' stops and progress in the metadata, where their next leaders will
    /// find them.
    async fn store_progress(&self, gathered: &Gathered) -> Result<()> {
        let local = self.local;
        let image = self.local.image();
        local
            .edit_topics(self.name, &|topic, state| {
                if state.phase != Phase::Following {
                    return;
                }
                for (index, report) in gathered.about(topic) {
                    let partition = index.get();
                    let reason = report
                        .and_then(|it| it.new_stop.clone())
                        .filter(|_| state.stop_of(partition).is_none());
                    state
                        .stops
                        .extend(reason.map(|reason| Stop { partition, reason }));
                }
                let config = topic_config(local.broker.here(), &image, topic.id());
                let every = (config.delete_retention / 4)
                    .max(STORE_EVERY_MIN)
                    .as_millis();
                let is_due = |since: &i64| {
                    config.cleanup.compact
                        && u128::try_from(since - state.complete_at).is_ok_and(|gain| gain >= every)
                };
                let since = gathered
                    .about(topic)
                    .map(|(_, report)| report?.safe_since)
                    .min()
                    .flatten();
                state.complete_at = since.filter(is_due).unwrap_or(state.complete_at);
            })
            .await
    }

    /// Creates the topics and partitions that are missing here, and copies their settings. If
    /// `chosen` has names, it looks only at those.
    pub(super) async fn sync_topics(
        &mut self,
        metadata: &Metadata,
        chosen: &[String],
    ) -> Result<()> {
        let image = self.local.image();
        let mut wanted = topics::wanted(
            &image,
            self.name,
            find(&image, self.name)?,
            &self.selection,
            metadata,
        );
        wanted.retain(|name| is_chosen(chosen, name));
        let mut described = self.describe_topics(&wanted).await?;
        self.confirm_origin().await?;
        let image = self.local.image();
        schedules::refuse_conflicts(&mut described, &image, self.name);
        let changes = self.comparison(&image, metadata).changes(
            &described,
            &Plan::default(),
            &mut self.status,
        );
        topics::compare_sets(
            &image,
            self.name,
            find(&image, self.name)?,
            &self.selection,
            chosen,
            metadata,
            &mut self.status,
        );
        // One refused topic must not block the others, so a refused change is split in half and
        // each half is retried.
        let mut open = vec![&changes[..]];
        while let Some(changes) = open.pop() {
            match self.store_topics(changes).await {
                Err(error) if error.is::<Refused>() && changes.len() > 1 => {
                    open.extend(<[_; 2]>::from(changes.split_at(changes.len() / 2)));
                }
                Err(error) if error.is::<Refused>() => self.note(Err(error)),
                stored => stored?,
            }
        }
        Ok(())
    }

    /// The settings of the source's topics, or the reasons why the topics are not copied.
    pub(super) async fn describe_topics(
        &mut self,
        names: &[String],
    ) -> Result<settings::Described> {
        let mut described = self.source.settings(names).await?;
        schedules::refuse_incomplete(&mut described, &self.selection, self.copies_groups);
        Ok(described)
    }

    pub(super) fn comparison<'c>(
        &self,
        image: &'c MetadataImage,
        source: &'c Metadata,
    ) -> Comparison<'c>
    where
        'a: 'c,
    {
        let defaults = self.local.broker.config_layers(image, None);
        Comparison {
            image,
            defaults,
            mirror: self.name,
            source,
            now: clock::wall(),
        }
    }

    async fn store_topics(&self, changes: &[SourceTopic]) -> Result<()> {
        let mut decide = |image: &MetadataImage| {
            let mirror = find(image, self.name)?;
            let own = topics_of(image, self.name);
            let is_still_due = |topic: &&SourceTopic| match own.get(&*topic.name) {
                Some((_, state)) => topic.first_state.is_none() && state.phase == Phase::Following,
                None => {
                    topic.first_state.is_some()
                        && mirror.promoted.binary_search(&topic.name).is_err()
                }
            };
            let topics = changes
                .iter()
                .filter(|_| mirror.state == MirrorState::Running)
                .filter(is_still_due);
            Ok(MirrorChange {
                topics: topics.cloned().collect(),
                validate_only: self.is_dry_run,
                ..MirrorChange::default()
            })
        };
        self.local.update(self.name, &mut decide).await
    }

    /// Copies ACLs and quotas.
    pub(super) async fn sync_access(&mut self, metadata: &Metadata) -> Result<()> {
        let image = self.local.image();
        let mirror = find(&image, self.name)?;
        let mut access = self.read_access(&mirror.options).await?;
        self.confirm_origin().await?;
        if self.is_standby {
            return self.copy_exactly(access).await;
        }
        let mut topics = topics_of(&image, self.name);
        topics.retain(|_, (_, state)| state.promotion().is_none());
        let is_known = self.knows_position()
            || topics.is_empty()
            || topics.iter().any(|(name, (_, state))| {
                metadata
                    .topics
                    .get(*name)
                    .is_some_and(|it| is_same_topic(state, it))
            });
        ensure!(
            is_known,
            "the source has none of the mirrored topics any more, so it may be a new cluster with \
             the old id: the ACLs and quotas stay as they are until you delete or promote the \
             topics"
        );
        // An Allow on the name of a topic that the source has deleted is meant for a new topic of
        // that name, and must not grant access to the old records.
        let is_for_successor = |acl: &Acl| {
            acl.permission == Permission::Allow
                && acl.resource_type == ResourceType::Topic
                && topics.contains_key(acl.name.as_str())
                && !metadata.topics.contains_key(&acl.name)
                && !image.acls().contains(acl)
        };
        if let Some(acls) = &mut access.acls {
            acls.retain(|it| !is_for_successor(it));
        }
        self.store_access(
            &access,
            &topics::wanted(&image, self.name, mirror, &self.selection, metadata),
            false,
        )
        .await
    }

    pub(super) async fn store_access(
        &mut self,
        access: &Access,
        wanted: &[String],
        is_creation: bool,
    ) -> Result<()> {
        let mut status = self.status.clone();
        let mut decide = |image: &MetadataImage| {
            let old = find(image, self.name)?;
            if old.state != MirrorState::Running && !is_creation {
                return Ok(MirrorChange::default());
            }
            let mut mirror = old.clone();
            let mut history = history::of(image, self.name);
            status = self.status.clone();
            access.copy_into(
                &mut mirror,
                &mut history,
                &Here {
                    is_creation,
                    ..self.here(image, wanted)
                },
                &mut status,
            );
            let is_change = mirror != *old || !mirror.access_records(self.name, image).is_empty();
            Ok(MirrorChange {
                mirror: is_change.then_some(mirror),
                addition: history::stored(image, self.name, history),
                validate_only: self.is_dry_run,
                ..MirrorChange::default()
            })
        };
        self.local.update(self.name, &mut decide).await?;
        self.status = status;
        Ok(())
    }

    /// Describes the local state for copying ACLs. The `wanted` topics that do not exist yet count
    /// as followed, because the mirror is about to create them.
    pub(super) fn here<'h>(&'h self, image: &'h MetadataImage, wanted: &'h [String]) -> Here<'h> {
        let own = topics_of(image, self.name);
        let names = |is_promoted| {
            own.iter()
                .filter(move |(_, (_, it))| it.promotion().is_some() == is_promoted)
                .map(|(name, _)| *name)
        };
        let new = wanted
            .iter()
            .map(String::as_str)
            .filter(|it| image.topics().by_name(it).is_none());
        Here {
            image,
            selection: &self.selection,
            followed: names(false).chain(new).collect_tree(),
            promoted: names(true).collect_tree(),
            is_creation: false,
            has_authorizer: self.local.broker.security.access.has_authorizer(),
        }
    }

    /// The source's groups, if the mirror copies them.
    pub(super) async fn read_groups(&mut self, require_stable: bool) -> Result<Option<Groups>> {
        if !self.copies_groups {
            return Ok(None);
        }
        let is_wanted = |name: &str| self.selection.has_group(name);
        let groups = Groups::read(
            &mut self.source.client,
            &is_wanted,
            require_stable,
            self.memory.latest(),
        )
        .await
        .map_err(explained)?;
        if !groups.has_schedules() {
            let problem = schedules::missing_progress(&self.local.image(), self.name);
            self.status.problems.extend(problem);
        }
        if !self.source.lists_all_groups().await? {
            ensure!(
                !groups.is_empty(),
                "the mirror's user sees no group at the source, which may be hiding them: grant \
                 the user Describe on the cluster and on the groups, or use --no-groups"
            );
            self.status.notes.push(
                "the mirror's user lacks Describe on the source cluster, so groups that it may not \
                 describe are left out unnoticed"
                    .to_owned(),
            );
        }
        self.confirm_origin().await?;
        Ok(Some(groups))
    }

    async fn sync_offsets(&mut self) -> Result<()> {
        let Some(groups) = self.read_groups(false).await? else {
            return Ok(());
        };
        let settings = self.copy_group_settings(&groups).await;
        self.note(settings);
        groups::follow(self, groups).await?;
        self.has_caught_up |= self.memory.is_confirmed() == Some(true);
        Ok(())
    }
}
