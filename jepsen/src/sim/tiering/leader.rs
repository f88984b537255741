//! A node that believes, by its own image, that it leads the partition.

use std::cell::Ref;
use std::collections::BTreeMap;
use std::ops::Range;

use ottla::metadata::remote::{LogChange, RemoteChange, RemoteLog};
use ottla_remote::name::Directory;
use ottla_remote::plan::Survey;
use ottla_remote::tier::Leader;
use ottla_remote::upload::Source;
use ottla_remote::{Error, Result, async_trait};
use ottla_storage::Excerpt;
use ottla_storage::time::WallMillis;

use super::world::{NODE_COUNT, Node, View, World};

/// The replicas' segments end at different offsets.
pub(super) const SEGMENT_RECORDS: [i64; NODE_COUNT] = [4, 5, 7];

pub(super) struct Term {
    world: World,
    node: usize,
    began: View,
}

impl Term {
    pub(super) fn of(world: &World, node: usize) -> Option<Self> {
        let began = world.view_of(node);
        began.is_led_by(node).then(|| Self {
            world: world.clone(),
            node,
            began,
        })
    }

    /// The node, unless it knows that this term is over.
    pub(super) fn node(&self) -> Result<Ref<'_, Node>> {
        let node = Ref::map(self.world.cluster.borrow(), |it| &it.nodes[self.node]);
        let is_same =
            (node.view.key(), node.view.epoch()) == (self.began.key(), self.began.epoch());
        is_same.then_some(node).ok_or(Error::Outdated)
    }
}

#[async_trait(?Send)]
impl Source for Term {
    async fn excerpt(&self, offsets: Range<i64>) -> Result<Excerpt> {
        self.node()?.log.read(offsets)
    }

    fn epoch_at(&self, offset: i64) -> i32 {
        // A leader notes its epoch at the end of its log before it has written anything.
        self.node().map_or(-1, |it| {
            if offset < it.log.end() {
                it.log.epoch_at(offset)
            } else {
                it.view.epoch()
            }
        })
    }

    async fn pace(&self, bytes: u64) {
        self.world.sim.sleep(bytes.cast_signed()).await;
    }

    fn now(&self) -> WallMillis {
        WallMillis::from_millis(self.world.sim.now())
    }
}

#[async_trait(?Send)]
impl Leader for Term {
    fn directory(&self) -> Directory {
        self.began.directory()
    }

    async fn survey(&self) -> Result<Survey> {
        self.world.cluster.borrow_mut().note_expired(self.node);
        let Node {
            view, log: local, ..
        } = &*self.node()?;
        if !view.is_tiered() {
            return Err(Error::Outdated);
        }
        let log = view
            .log()
            .unwrap_or_else(|| RemoteLog::empty_at(local.start));
        Ok(Survey {
            now: self.now(),
            expiry: self.now(),
            tiering: self.world.cluster.borrow().shape.tiering,
            generation: view.store().generation,
            log,
            is_recorded: view.log().is_some(),
            lost: BTreeMap::new(),
            trusts_store: true,
            may_have_forgotten: view.may_have_forgotten(),
            local_start: local.start,
            stable_end: local.stable_end,
            high_watermark: local.high_watermark,
            segments: local.outlines(0, SEGMENT_RECORDS[self.node]),
            pending: local.outlines(log.end, SEGMENT_RECORDS[self.node]),
        })
    }

    async fn record(&self, change: LogChange) -> Result<()> {
        if matches!(&change, LogChange::Replace { base, log, .. } if log.manifest.is_some_and(|it| Some(it) != *base))
        {
            self.world.stamp(self.node).await?;
        }
        let change = RemoteChange::Log {
            topic: self.began.key().0.to_bytes(),
            partition: 0,
            leader_epoch: self.began.epoch(),
            change,
        };
        self.world.record(self.node, change).await
    }

    fn start_locally_at(&self, offset: i64) {
        if self.node().is_ok() {
            self.world
                .cluster
                .borrow_mut()
                .drop_local(self.node, offset);
        }
    }
}
