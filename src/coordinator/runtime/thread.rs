//! The thread of the coordinators: takes what came, has each partition decide, and sleeps until something is due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::{BrokerId, MetadataImage, PartitionIndex};
use ottla_replica::Replicas;
use ottla_telemetry::clock;

use super::Machine;
use super::inbox::{Asked, Inbox, Mail, News};
use super::partition::Partition;
use crate::core::deadlines::Deadlines;
use crate::core::{Cx, Unserved};

/// Without a deadline the thread still looks up from time to time: that costs nothing.
const NAP_MAX: Duration = Duration::from_mins(1);

pub(super) struct Worker<M: Machine> {
    me: BrokerId,
    settings: M::Settings,
    replicas: Arc<Replicas>,
    inbox: Arc<Inbox<M>>,
    image: Arc<MetadataImage>,
    partitions: BTreeMap<PartitionIndex, Partition<M>>,
    deadlines: Deadlines<PartitionIndex>,
}

impl<M: Machine> Worker<M> {
    pub(super) fn new(
        me: BrokerId,
        settings: M::Settings,
        replicas: Arc<Replicas>,
        inbox: Arc<Inbox<M>>,
    ) -> Self {
        Self {
            me,
            settings,
            replicas,
            inbox,
            image: Arc::default(),
            partitions: BTreeMap::new(),
            deadlines: Deadlines::default(),
        }
    }

    pub(super) fn run(mut self) {
        loop {
            let next = self.deadlines.next();
            let nap = next.map_or(NAP_MAX, |next| next.since(clock::mono()));
            let mail = self.inbox.take(nap.min(NAP_MAX));
            if mail.is_stopping {
                return self.stop(mail.asked);
            }
            self.see_to(mail);
        }
    }

    fn see_to(&mut self, mail: Mail<M>) {
        let mut touched = mail.changed;
        if let Some(mut news) = mail.news {
            news.concerns_shards |= news.image.feature_level() < self.image.feature_level();
            news.concerns_shards |= news.image.read_only() != self.image.read_only();
            self.news(&news, &mut touched);
        }
        let image = self.image.clone();
        let cx = Cx {
            now: clock::mono(),
            wall: clock::wall(),
            expiry: clock::expiry(),
            image: &image,
            settings: &self.settings,
        };
        // What was appended comes before what was asked since: a fetch sees what was acknowledged.
        for appended in mail.appended {
            touched.insert(appended.partition);
            if let Some(partition) = self.partitions.get_mut(&appended.partition) {
                partition.appended(&cx, appended);
            }
        }
        for job in mail.done {
            touched.insert(job.partition);
            if let Some(partition) = self.partitions.get_mut(&job.partition) {
                partition.job_done(&cx, job);
            }
        }
        for asked in mail.asked {
            match self.partitions.get_mut(&asked.partition) {
                Some(partition) => {
                    touched.insert(asked.partition);
                    partition.ask(&cx, asked);
                }
                None => asked.refuse(Unserved::NotCoordinator),
            }
        }
        while let Some(due) = self.deadlines.pop_due(cx.now) {
            touched.insert(due);
        }
        for index in touched {
            if let Some(partition) = self.partitions.get_mut(&index) {
                let next = partition.work(&cx);
                self.deadlines.put(index, next);
            }
        }
    }

    /// Takes up the partitions that this broker leads now, and gives up the others.
    fn news(&mut self, news: &News<M>, touched: &mut BTreeSet<PartitionIndex>) {
        self.image = news.image.clone();
        self.settings = news.settings.clone();
        let topic = self.image.topics().by_name(M::TOPIC);
        let all = topic.into_iter().flat_map(|topic| {
            let led = topic
                .partitions()
                .filter(|(_, p)| p.leader == Some(self.me));
            led.filter_map(|(index, _)| Some((index, self.replicas.find(topic.id(), index)?)))
        });
        let led: BTreeMap<_, _> = all.collect();
        self.partitions.retain(|index, partition| {
            let stays = led
                .get(index)
                .is_some_and(|replica| partition.is_of(replica));
            if !stays {
                partition.end();
                self.deadlines.cancel(index);
            }
            stays
        });
        let cx = Cx {
            now: clock::mono(),
            wall: clock::wall(),
            expiry: clock::expiry(),
            image: &news.image,
            settings: &self.settings,
        };
        let counters = self.replicas.counters();
        for (index, replica) in led {
            let partition = self.partitions.entry(index);
            let partition =
                partition.or_insert_with(|| Partition::new(index, replica, &self.inbox, counters));
            partition.news(&cx, news);
            touched.insert(index);
        }
    }

    fn stop(mut self, asked: impl IntoIterator<Item = Asked<M>>) {
        for asked in asked {
            asked.refuse(Unserved::NotCoordinator);
        }
        self.partitions.values_mut().for_each(Partition::end);
    }
}
