//! Histories whose main topic is mirrored or tiered.
//!
//! The replicas, their judge and the controller's decisions are the node's own. The mirror, its
//! source and the uploader are models. They are careless on purpose: they also ask for steps that
//! the policy forbids, which the replica has to decline.

use std::task::{Context, Poll, Waker};

use ottla::controller::command::UpdateMirror;
use ottla::metadata::mirror::{
    Mirror, MirrorChange, MirrorOptions, MirrorState, MirroredTopic, Phase, Promotion, Reversal,
    SourceSecret, SourceTopic,
};
use ottla::metadata::remote::{LogChange, ObjectRef, RemoteChange, RemoteLog};
use ottla::replica::mirrored::Step;
use ottla::replica::view::{Led, View};
use ottla::replica::{Replica, ReplicaKey};

use super::call::{Command, NewTopic};
use super::check::{Violation, broken};
use super::client;
use super::log_content::{batches, offset, parse, raw};
use super::plan::{Act, Plan, Planned};
use super::policy_rules::{SOURCE_EPOCH, Source};
use super::world::World;
use crate::rng::Rng;

const MIRROR: &str = "m";

/// Determines who writes the main topic, and who moves the start of its logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    Plain,
    /// A mirror creates the topic, and may be promoted later.
    Mirrored,
    /// Clients write first. The topic then becomes the mirror of a source that lacks their last
    /// records.
    Reversed,
    Tiered,
}

/// What a mirror or tiered storage does for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Copy,
    /// Deletes records at the source, or in both tiers.
    Delete,
    Upload,
    DropUploaded,
}

impl Plan {
    /// Draws a policy and adds its events.
    pub(super) fn with_policy(mut self) -> Self {
        let mut rng = Rng::new(self.seed.rotate_left(32)).fork();
        let (policy, phases) = match rng.below(10) {
            0 => (Policy::Mirrored, rng.below(7)),
            1 => (Policy::Reversed, 3),
            2 | 3 => (Policy::Tiered, 0),
            _ => return self,
        };
        self.shape.policy = policy;
        // Only an unclean election can elect a leader whose log does not connect to the remote log.
        self.shape.is_unclean_allowed |= policy == Policy::Tiered && rng.chance(50);
        if policy == Policy::Reversed {
            // The two clusters must keep the records that they share.
            self.shape.is_unclean_allowed = false;
            self.events.retain(|it| it.act != Act::ElectUncleanly);
        }
        let mut more = Vec::new();
        for planned in &mut self.events {
            match planned.act {
                Act::DeleteRecords { partition } if partition < self.shape.partitions => {
                    planned.act = Act::Work(partition, Work::Delete);
                }
                Act::Produce { partition, .. } if partition < self.shape.partitions => {
                    let work = match (policy, rng.below(6)) {
                        (Policy::Tiered, 0..=2) => Work::Upload,
                        (Policy::Tiered, 3) => Work::DropUploaded,
                        (Policy::Tiered, _) => continue,
                        _ => Work::Copy,
                    };
                    more.push((planned.at + rng.below(20), Act::Work(partition, work)));
                }
                _ => {}
            }
        }
        let end = self.events.last().map_or(0, |last| last.at) + 2;
        more.extend((0..phases).map(|_| (end / 5 + rng.below(end / 2), Act::NextPhase)));
        self.events
            .extend(more.into_iter().map(|(at, act)| Planned { at, act }));
        self.events.sort_by_key(|planned| planned.at);
        self
    }
}

impl World<'_> {
    /// Asks the controller to create the topic as a mirror, or to reverse it.
    pub(super) fn begin_mirror(&mut self, topic: NewTopic, reversal: Option<Reversal>) {
        let mirror = Mirror {
            options: MirrorOptions {
                source: Vec::new(),
                topics: vec![topic.name.clone()],
                patterns: Vec::new(),
                exclude: Vec::new(),
                groups: Vec::new(),
                copy_groups: false,
                copy_acls: false,
                copy_quotas: false,
                throttle: None,
                replication_factor: self.plan.shape.replicas.try_into().ok(),
                sync_interval_ms: 1_000,
                allow_missed_deletes: false,
            },
            secret: SourceSecret::default(),
            source_cluster: "source".to_owned(),
            state: MirrorState::Running,
            promoted: Vec::new(),
            acls: Vec::new(),
            quotas: Vec::new(),
        };
        let settings = topic.configs.into_iter();
        let source = SourceTopic {
            name: topic.name,
            partition_count: self.plan.shape.partitions,
            leader_epoch: SOURCE_EPOCH,
            settings: settings
                .filter_map(|(key, value)| Some((key, value?)))
                .collect(),
            first_state: Some(MirroredTopic {
                mirror: MIRROR.to_owned(),
                source_id: [1; 16],
                phase: Phase::Following,
                complete_at: 0,
                stops: Vec::new(),
                reversal,
            }),
        };
        self.update_mirror(MirrorChange {
            mirror: Some(mirror),
            topics: vec![source],
            ..MirrorChange::default()
        });
    }

    fn update_mirror(&mut self, change: MirrorChange) {
        let revision = self.quorum.image().mirrors().revision();
        self.ask_controller(Command::UpdateMirror(UpdateMirror {
            name: MIRROR.to_owned(),
            change: Box::new(MirrorChange { revision, ..change }),
        }));
    }

    /// Reverses a topic that clients have written, or moves a mirrored topic one phase closer to
    /// its promotion.
    pub(super) fn next_phase(&mut self) {
        let (image, Some(topic)) = (self.quorum.image(), self.topic) else {
            return;
        };
        let Some(state) = image.mirrors().topic(topic) else {
            let mut shared_ends = Vec::new();
            let partitions = self.plan.shape.partitions;
            for partition in 0..partitions {
                let lag = self.rng.index(6);
                shared_ends.extend(
                    self.key(partition)
                        .map(|key| offset(self.oracle.committed_without(key, lag)).get()),
                );
            }
            let reversal = Reversal {
                shared_ends,
                first_epoch: SOURCE_EPOCH,
                own_ends: Vec::new(),
            };
            return self.begin_mirror(self.main_topic(), Some(reversal));
        };
        let phase = match &state.phase {
            Phase::Following if state.reversal.is_none() => Phase::Frozen(0),
            Phase::Frozen(_) => Phase::Aborting(Promotion {
                at_ms: 0,
                forced: true,
                end_offsets: Vec::new(),
                first_epoch: 2 * SOURCE_EPOCH,
                first_producer_id: 0,
                aborted: Vec::new(),
            }),
            Phase::Aborting(promotion) => Phase::Promoted(promotion.clone()),
            Phase::Following | Phase::Promoted(_) => return,
        };
        let states = vec![(
            topic.to_bytes(),
            MirroredTopic {
                phase,
                ..MirroredTopic::clone(state)
            },
        )];
        self.update_mirror(MirrorChange {
            states,
            ..MirrorChange::default()
        });
    }

    pub(super) fn work_for_policy(&mut self, partition: i32, work: Work) -> Result<(), Violation> {
        let Some(key) = self.key(partition) else {
            return Ok(());
        };
        self.change_source(key, work);
        let node = self.leader_of(key);
        let Some(node) = node.filter(|it| self.nodes.get(*it).is_some_and(|it| !it.is_paused))
        else {
            return Ok(());
        };
        let Some((replica, image)) = self
            .process(node)
            .and_then(|it| Some((it.replica(key)?, it.publisher.image())))
        else {
            return Ok(());
        };
        self.touch(node);
        let View::Led(led) = &*replica.view_owned() else {
            replica.ask_open();
            return Ok(());
        };
        if self.plan.shape.policy != Policy::Tiered {
            return self.copy(node, &replica, led);
        }
        let recorded = image.remote().log(key.topic, key.partition).copied();
        let recorded = recorded.unwrap_or_else(|| RemoteLog::empty_at(0));
        let below = offset(raw(led.high_watermark()).saturating_sub(self.rng.below(20)));
        let change = match work {
            Work::Upload | Work::Copy => self.upload(led, &recorded),
            Work::Delete => Some(LogChange::StartAt(below.get())),
            Work::DropUploaded => {
                replica.drop_uploaded(led.state.leader_epoch, below, &recorded);
                if below.get() > recorded.end {
                    self.counts.add("local start asked to pass the remote log");
                } else if replica
                    .condition()
                    .is_some_and(|it| it.log_start > led.log.log_start())
                {
                    self.counts.add("uploaded records dropped locally");
                }
                None
            }
        };
        if let Some(change) = change {
            self.ask_controller(Command::UpdateRemote(RemoteChange::Log {
                topic: key.topic.to_bytes(),
                partition,
                leader_epoch: led.state.leader_epoch.get(),
                change,
            }));
        }
        Ok(())
    }

    /// Stores the committed records that follow the recorded remote log.
    fn upload(&mut self, led: &Led, recorded: &RemoteLog) -> Option<LogChange> {
        let last = batches(
            &led.log,
            recorded.end.unsigned_abs(),
            raw(led.high_watermark()),
        )
        .ok()?
        .pop()?;
        let nonce = self.number();
        let end = offset(last.last + 1).get();
        self.oracle.outside.uploads.insert(nonce, last);
        let manifest = Some(ObjectRef {
            number: end,
            generation: 0,
            nonce,
            size: 0,
            checksum: 0,
        });
        Some(LogChange::Replace {
            base: recorded.manifest,
            generation: 0,
            log: Box::new(RemoteLog {
                end,
                last_epoch: last.epoch,
                manifest,
                ..*recorded
            }),
        })
    }

    /// Appends a batch to the source or deletes records there, whether or not the mirror keeps up.
    fn change_source(&mut self, key: ReplicaKey, work: Work) {
        let number = self.number();
        let Some(source) = self.oracle.outside.sources.get_mut(&key) else {
            return;
        };
        if work == Work::Delete {
            source.start = source
                .start
                .max(source.end().saturating_sub(self.rng.below(12)));
            return;
        }
        let epoch = source
            .batches
            .last()
            .map_or(SOURCE_EPOCH, |(last, _)| last.epoch)
            + i32::from(self.rng.chance(10));
        let (mut bytes, _) = client::batch(&self.clock, number, &mut self.rng);
        bytes[..8].copy_from_slice(&source.end().to_be_bytes());
        bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
        let batch = parse(&bytes).ok().and_then(|mut all| all.pop());
        source
            .batches
            .extend(batch.map(|batch| (batch, bytes.freeze())));
    }

    /// The mirror takes one step at a leader, even after the promotion.
    fn copy(&mut self, node: usize, replica: &Replica, led: &Led) -> Result<(), Violation> {
        let key = replica.key();
        let leader_epoch = led.state.leader_epoch;
        let source = self.oracle.outside.sources.get(&key);
        let Some((step, kind)) = source.and_then(|it| next_step(it, led)) else {
            return Ok(());
        };
        // A log that has its leader's own epoch is not mirrored.
        let is_forbidden = led.log.last_epoch() == Some(leader_epoch);
        if let (Step::StartAt(start), false) = (&step, is_forbidden) {
            self.oracle.delete_below(key, raw(*start));
        }
        let taken = std::pin::pin!(replica.mirror(leader_epoch, led.log.log_end(), step));
        let is_taken = taken.poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(Ok(()));
        match (is_taken, is_forbidden) {
            (true, true) => {
                return Err(broken(
                    "X1",
                    node,
                    key,
                    "a mirror has changed a log that is not mirrored",
                ));
            }
            (true, false) => self.counts.add(kind),
            (false, true) => self.counts.add("mirror's step declined by a writable log"),
            (false, false) => {}
        }
        Ok(())
    }
}

/// The step that brings a leader's log closer to the source's, and its name in the counts.
fn next_step(source: &Source, led: &Led) -> Option<(Step, &'static str)> {
    let start = raw(led.log.log_start());
    let end = raw(led.log.log_end());
    if source.is_forked_from(&led.log) {
        Some((
            Step::SetAside(offset(source.shared_end)),
            "records set aside in a reversal",
        ))
    } else if source.start > end {
        Some((
            Step::StartAt(offset(source.start)),
            "log begun anew behind its source",
        ))
    } else if source.start.min(raw(led.high_watermark())) > start {
        Some((
            Step::StartAt(offset(source.start)),
            "source's log start followed",
        ))
    } else {
        let missing = source.batches.iter().filter(|(batch, _)| batch.last >= end);
        let bytes: Vec<u8> = missing
            .take(3)
            .flat_map(|(_, bytes)| bytes.clone())
            .collect();
        // The model has no copy of the shared records that an unclean election has lost.
        (end >= source.shared_end && !bytes.is_empty())
            .then(|| (Step::Append(bytes.into()), "batches mirrored"))
    }
}
