//! The mirrors, which copy topics from other clusters, and the topics that they have created.

use std::sync::Arc;

use crate::TopicId;
use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;
use crate::mirror::{Mirror, MirrorHistory, MirroredTopic, NO_MIRROR, Site, Standing};
use crate::record::Record;

/// All mirrors and their topics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorsImage {
    by_name: CowMap<Arc<str>, Arc<Mirror>>,
    pub(crate) topics: CowMap<TopicId, Arc<MirroredTopic>>,
    histories: CowMap<Arc<str>, Arc<MirrorHistory>>,
    standby_states: CowMap<Arc<str>, Arc<Standing>>,
    site: Arc<Site>,
    digest: u64,
}

impl MirrorsImage {
    pub fn find(&self, name: &str) -> Option<&Arc<Mirror>> {
        self.by_name.find(name)
    }

    /// What the mirror remembers from its earlier syncs with the source cluster. Always `None`
    /// below feature level 16.
    pub fn history(&self, name: &str) -> Option<&Arc<MirrorHistory>> {
        self.histories.find(name)
    }

    /// Returns the mirror's `Standing`, which says whether the mirror makes this cluster a standby,
    /// and what the mirror last saw of its source cluster. Always `None` below feature level 20.
    pub fn standing(&self, name: &str) -> Option<&Arc<Standing>> {
        self.standby_states.find(name)
    }

    pub(crate) fn standby_states(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<Standing>)> {
        self.standby_states.iter()
    }

    /// This cluster's state as a source for the mirrors of other clusters, such as whether it was
    /// made read-only.
    pub fn site(&self) -> &Site {
        &self.site
    }

    /// Every mirror, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<Mirror>)> {
        self.by_name.iter()
    }

    /// The state of a topic that is or was mirrored, or that comes from a backup.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<MirroredTopic>> {
        self.topics.find(&id)
    }

    /// The name of the mirror that writes the topic, or `None` if the topic is not a read-only
    /// copy. The name is `NO_MIRROR` while the topic is being restored from a backup.
    pub fn writer_of(&self, id: TopicId) -> Option<&str> {
        Some(&self.topic(id).filter(|it| it.is_read_only())?.mirror)
    }

    /// The topics of one mirror, sorted by id.
    pub fn topics_of<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = (TopicId, &'a Arc<MirroredTopic>)> {
        let own = self
            .topics
            .iter()
            .filter(move |(_, it)| it.mirror == mirror);
        own.map(|(id, it)| (*id, it))
    }

    /// A hash of all mirror metadata, or 0 if there is none. The controller uses it to refuse a
    /// change that is based on outdated metadata.
    pub const fn revision(&self) -> u64 {
        self.digest
    }

    pub(super) fn set(&mut self, name: &str, value: Option<&Mirror>) {
        let old = match value {
            Some(value) => self.by_name.insert(name.into(), Arc::new(value.clone())),
            None => self.by_name.remove(name),
        };
        self.update_digest([old.as_deref(), value].map(|it| Some(Record::of_mirror(name, it?))));
        if value.is_none() {
            self.set_mirror_history(name, None);
            self.set_standby_state(name, None);
        }
    }

    pub(super) fn set_mirror_history(&mut self, name: &str, value: Option<&MirrorHistory>) {
        let old = match value {
            Some(value) => self.histories.insert(name.into(), Arc::new(value.clone())),
            None => self.histories.remove(name),
        };
        self.update_digest(
            [old.as_deref(), value].map(|it| Some(Record::of_mirror_history(name, it?))),
        );
    }

    pub(super) fn forget_mirror_histories(&mut self) {
        for (name, _) in self.histories.clone().iter() {
            self.set_mirror_history(name, None);
        }
    }

    pub(super) fn set_standby_state(&mut self, name: &str, value: Option<&Standing>) {
        let old = match value {
            Some(value) => self
                .standby_states
                .insert(name.into(), Arc::new(value.clone())),
            None => self.standby_states.remove(name),
        };
        self.update_digest(
            [old.as_deref(), value].map(|it| Some(Record::of_mirror_standing(name, it?))),
        );
    }

    pub(super) fn set_own_state_as_mirror_source(&mut self, site: &Site) {
        let old = self.own_source_state_record();
        self.site = Arc::new(site.clone());
        self.update_digest([old, self.own_source_state_record()]);
    }

    fn own_source_state_record(&self) -> Option<Record> {
        (*self.site != Site::default()).then(|| Record::Site(Box::new(Site::clone(&self.site))))
    }

    /// Clears the mirrors' standby states, and this cluster's own state as a source.
    pub(super) fn clear_standby_state(&mut self) {
        for (name, _) in self.standby_states.clone().iter() {
            self.set_standby_state(name, None);
        }
        self.set_own_state_as_mirror_source(&Site::default());
    }

    /// The read-only topics whose mirror no longer exists, each with that mirror's name. The result
    /// can include deleted topics.
    pub fn orphans(&self) -> impl Iterator<Item = (TopicId, &str)> {
        let writers = self.topics.iter().filter(|(_, it)| it.is_read_only());
        writers
            .map(|(id, it)| (*id, it.mirror.as_str()))
            .filter(|(_, mirror)| *mirror != NO_MIRROR && self.find(mirror).is_none())
    }

    pub(super) fn set_mirrored_topic(&mut self, id: TopicId, value: Option<&MirroredTopic>) {
        let old = match value {
            Some(value) => self.topics.insert(id, Arc::new(value.clone())),
            None => self.topics.remove(&id),
        };
        self.update_digest(
            [old.as_deref(), value].map(|it| Some(Record::of_mirrored_topic(id, it?))),
        );
    }

    fn update_digest(&mut self, old_and_new: [Option<Record>; 2]) {
        self.digest = Digest::hash_sum_after_replacing_record(self.digest, old_and_new);
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let mirrors = self.iter().map(|(name, it)| Record::of_mirror(name, it));
        let histories = self
            .histories
            .iter()
            .map(|(name, it)| Record::of_mirror_history(name, it));
        let standby_states = self
            .standby_states()
            .map(|(name, it)| Record::of_mirror_standing(name, it));
        let topics = self
            .topics
            .iter()
            .map(|(id, it)| Record::of_mirrored_topic(*id, it));
        mirrors
            .chain(histories)
            .chain(standby_states)
            .chain(topics)
            .chain(self.own_source_state_record())
    }
}

impl Record {
    /// The record that stores a mirror.
    pub fn of_mirror(name: &str, value: &Mirror) -> Self {
        Self::Mirror {
            name: name.to_owned(),
            value: Some(Box::new(value.clone())),
        }
    }

    /// The record that stores what a mirror remembers from its earlier syncs with the source
    /// cluster.
    pub fn of_mirror_history(name: &str, value: &MirrorHistory) -> Self {
        Self::MirrorHistory {
            name: name.to_owned(),
            value: Box::new(value.clone()),
        }
    }

    /// The record that stores whether a mirror makes this cluster a standby, and what the mirror
    /// last saw of its source cluster.
    pub fn of_mirror_standing(name: &str, value: &Standing) -> Self {
        Self::MirrorStanding {
            name: name.to_owned(),
            value: Box::new(value.clone()),
        }
    }

    /// The record that stores the state of a mirror's topic.
    pub fn of_mirrored_topic(id: TopicId, value: &MirroredTopic) -> Self {
        Self::MirroredTopic {
            topic: id.to_bytes(),
            value: Box::new(value.clone()),
        }
    }

    /// The record's serialised bytes, which are stable within a format version.
    pub fn archived(&self) -> Vec<u8> {
        rkyv::to_bytes::<rkyv::rancor::Error>(self)
            .unwrap_or_default()
            .into_vec()
    }
}
