//! The simulated cluster: its nodes, the history of its metadata, and the link to its controller.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::LazyLock;

use ottla::config::{NodeConfig, Sources};
use ottla::controller::command::RemoteError;
use ottla::controller::decide::{Draw, decide};
use ottla::controller::{Command, Outcome, Sessions, Settings};
use ottla::metadata::feature::Feature;
use ottla::metadata::record::{FEATURE, Record};
use ottla::metadata::remote::{LogChange, RemoteChange, RemoteLog, RemoteStore};
use ottla::metadata::{MetadataImage, PartitionImage, PartitionIndex, TopicId};
use ottla_remote::name::Directory;
use ottla_remote::{Bucket, Error, Quorum, Result, Store, async_trait, stamp};

use super::audit::Audit;
use super::backups::Misled;
use super::executor::{Executor, Owner};
use super::log::Log;
use super::plan::Shape;
use super::store::{LATE_MS_MAX, Link, Prefix};

pub(super) const NODE_COUNT: usize = 3;

static SETTINGS: LazyLock<Option<Settings>> = LazyLock::new(|| {
    NodeConfig::load(&Sources::default())
        .ok()
        .map(|it| Settings::new(&it))
});

/// A handle for tasks. None of them keeps the cluster borrowed while it waits.
#[derive(Clone)]
pub(super) struct World {
    pub(super) sim: Rc<Executor>,
    pub(super) cluster: Rc<RefCell<Cluster>>,
}

pub(super) struct Cluster {
    pub(super) sim: Rc<Executor>,
    pub(super) shape: Shape,
    pub(super) prefix: Rc<Prefix>,
    pub(super) origin: Rc<Prefix>,
    /// The controller's image.
    pub(super) view: View,
    /// The images since tiering was last switched, to one of which a recovery goes back.
    pub(super) history: Vec<View>,
    pub(super) recoveries: u16,
    pub(super) nodes: [Node; NODE_COUNT],
    pub(super) leader: usize,
    pub(super) audit: Audit,
    pub(super) misled: Option<Misled>,
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) view: View,
    pub(super) log: Log,
    /// The node's client for the store, which is lost with the process.
    pub(super) bucket: Option<Rc<Bucket>>,
}

/// An image, with access to the state of the only partition.
#[derive(Clone, Default)]
pub(super) struct View {
    pub(super) image: Rc<MetadataImage>,
    /// How often tiering was switched off or on before.
    pub(super) switches: u32,
}

impl View {
    pub(super) fn key(&self) -> (TopicId, PartitionIndex) {
        let topic = self.image.topics().iter().next().map(|it| it.id());
        (
            topic.unwrap_or_else(|| TopicId::new(uuid::Uuid::max())),
            PartitionIndex::default(),
        )
    }

    pub(super) fn directory(&self) -> Directory {
        let (topic, index) = self.key();
        Directory::Tier(topic, index)
    }

    pub(super) fn partition(&self) -> Option<&PartitionImage> {
        Some(
            self.image
                .topics()
                .iter()
                .next()?
                .partition(PartitionIndex::default())?,
        )
    }

    pub(super) fn epoch(&self) -> i32 {
        self.partition().map_or(0, |it| it.leader_epoch.get())
    }

    pub(super) fn is_led_by(&self, node: usize) -> bool {
        self.partition()
            .is_some_and(|it| it.leader == Some(it.replicas[node]))
    }

    pub(super) fn is_tiered(&self) -> bool {
        self.image.is_tiered(self.key().0)
    }

    pub(super) fn log(&self) -> Option<RemoteLog> {
        let (topic, index) = self.key();
        self.image.remote().log(topic, index).copied()
    }

    pub(super) fn may_have_forgotten(&self) -> bool {
        let (topic, index) = self.key();
        self.is_tiered() && self.image.may_have_forgotten_uploads(topic, index)
    }

    pub(super) fn stamp_number(&self) -> Option<u64> {
        Some(self.image.remote().history().stamp?.number)
    }

    pub(super) fn store(&self) -> RemoteStore {
        self.image.remote().store().cloned().unwrap_or_default()
    }
}

impl World {
    pub(super) fn new(shape: Shape, is_told: bool) -> Self {
        let sim = Rc::new(Executor::new(is_told));
        let mut cluster = Cluster {
            sim: sim.clone(),
            shape,
            prefix: Rc::default(),
            origin: Rc::default(),
            view: View::default(),
            history: Vec::new(),
            recoveries: 0,
            nodes: Default::default(),
            leader: 0,
            audit: Audit::default(),
            misled: None,
        };
        cluster.apply(&[
            Record::FeatureLevel {
                name: FEATURE.to_owned(),
                level: Feature::Stamps.level(),
            },
            Record::of_store(RemoteStore::default()),
        ]);
        cluster.create_topic();
        Self {
            sim,
            cluster: Rc::new(cluster.into()),
        }
    }

    pub(super) fn view_of(&self, node: usize) -> View {
        self.cluster.borrow().nodes[node].view.clone()
    }

    pub(super) fn bucket_of(&self, node: usize) -> Rc<Bucket> {
        let mut cluster = self.cluster.borrow_mut();
        let bucket = cluster.nodes[node]
            .bucket
            .take()
            .unwrap_or_else(|| Rc::new(cluster.bucket(false)));
        cluster.nodes[node].bucket.insert(bucket).clone()
    }

    /// T5: makes the stamp that precedes the record of an upload or a backup.
    pub(super) async fn stamp(&self, node: usize) -> Result<()> {
        let before = self.cluster.borrow().view.stamp_number();
        stamp::renew(&self.bucket_of(node), &Member(self, node)).await?;
        let audit = &mut self.cluster.borrow_mut().audit;
        audit.outdated_stamp = audit.outdated_stamp.max(before);
        Ok(())
    }

    /// Sends a change to the controller. After a success, the node's image shows it.
    pub(super) async fn record(&self, node: usize, change: RemoteChange) -> Result<()> {
        self.sim.sleep(self.sim.below(20)).await;
        if self.sim.fault("record lands late") {
            let Self { sim, cluster } = self.clone();
            self.sim.spawn(Owner::Network, async move {
                sim.sleep(sim.below(LATE_MS_MAX)).await;
                cluster.borrow_mut().decide(&change);
            });
        } else if !self.sim.fault("record lost") && self.cluster.borrow_mut().decide(&change) {
            self.sim.sleep(self.sim.below(20)).await;
            self.cluster.borrow_mut().catch_up(node);
            return Ok(());
        }
        Err(Error::Outdated)
    }
}

/// One node's access to the metadata.
pub(super) struct Member<'a>(pub(super) &'a World, pub(super) usize);

#[async_trait(?Send)]
impl Quorum for Member<'_> {
    fn image(&self) -> Arc<MetadataImage> {
        Arc::new(MetadataImage::clone(&self.0.view_of(self.1).image))
    }

    async fn catch_up(&self) -> Result<()> {
        self.0.cluster.borrow_mut().catch_up(self.1);
        Ok(())
    }

    async fn record(&self, change: RemoteChange) -> Result<()> {
        let result = self.0.record(self.1, change).await;
        self.catch_up().await.and(result)
    }
}

impl Cluster {
    pub(super) fn bucket(&self, is_direct: bool) -> Bucket {
        let link = |prefix: &Rc<Prefix>| -> Rc<dyn Store> {
            Rc::new(Link {
                sim: self.sim.clone(),
                prefix: prefix.clone(),
                is_direct,
            })
        };
        let origin = self
            .view
            .store()
            .origin
            .map(|it| (link(&self.origin), it.first_own_generation));
        let bucket = Bucket::new(link(&self.prefix), origin, self.shape.limits);
        bucket.uploads.add_permits(3);
        bucket
    }

    /// The log of the partition's real leader.
    pub(super) fn led(&self) -> &Log {
        &self.nodes[self.leader].log
    }

    /// A log that has all uploaded records.
    pub(super) fn uploaded(&self) -> &Log {
        self.audit
            .ledger
            .lost
            .as_ref()
            .unwrap_or_else(|| self.led())
    }

    pub(super) fn catch_up(&mut self, node: usize) {
        self.nodes[node].view = self.view.clone();
    }

    pub(super) fn apply(&mut self, records: &[Record]) {
        self.audit_deletions();
        self.sim.tell(format_args!("  {records:?}"));
        self.sim.require(
            "M1",
            Rc::make_mut(&mut self.view.image).apply_records(records),
        );
        self.sim.hash(self.view.image.digest());
        self.prefix.is_exact.set(self.view.store().is_held);
        self.history.push(self.view.clone());
    }

    /// Returns whether the controller has accepted the change.
    fn decide(&mut self, change: &RemoteChange) -> bool {
        let Some(settings) = self.sim.require(
            "setup",
            SETTINGS.as_ref().ok_or("the default settings are invalid"),
        ) else {
            return false;
        };
        let before = self.view.clone();
        let command = Command::UpdateRemote(change.clone());
        let decision = decide(
            settings,
            &before.image,
            &command,
            &mut Draw::new(0),
            &Sessions::default(),
        );
        if let Outcome::UpdateRemote(Err(error)) = decision.outcome {
            self.sim.check(
                !matches!(error, RemoteError::Invalid),
                "T1",
                format_args!("a node has sent the invalid change {change:?}"),
            );
            self.count_refusal(change);
            return false;
        }
        self.apply(&decision.records);
        match change {
            RemoteChange::Log { .. } => self.audit_change(&before),
            RemoteChange::AddBackup { backup, .. } => self.audit_backup(backup),
            RemoteChange::DropBackup(_) => self.sim.count("backup expired"),
            _ => {}
        }
        if self.view.epoch() > before.epoch() {
            self.audit_adoption();
            self.lead(self.leader, self.audit.ledger.lost.is_none());
            self.audit.ledger.lost = None;
        }
        true
    }

    fn count_refusal(&self, change: &RemoteChange) {
        self.sim.count(match change {
            RemoteChange::Log { leader_epoch, .. } if *leader_epoch != self.view.epoch() => {
                "record refused, deposed leader"
            }
            RemoteChange::Log {
                change: LogChange::Replace { generation, .. },
                ..
            } if *generation < self.view.store().fence => "record refused, fenced by a sweep",
            RemoteChange::Log { .. } if self.view.is_tiered() => "record refused, other manifest",
            RemoteChange::AddBackup { .. } => "backup refused",
            RemoteChange::BeginSweep { .. } => "sweep held",
            _ => return,
        });
    }
}
