//! Measures how long each broker has been down, full, or without one of its directories.
//!
//! A clock stands still while its trouble is gone. It is reset only once the broker is in sync, or
//! has been well for the whole waiting time, so a broker that keeps crashing is replaced too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_config::healing;
use ottla_metadata::{BrokerId, ImageVersion, MetadataImage};
use ottla_storage::time::MonoMillis;

use super::{Survey, Trouble};
use crate::Settings;

/// The nodes of a zone do not return in the same second, so the first gives the others this long.
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// The clocks of one controller, for one term.
#[derive(Debug, Default)]
pub struct Clocks {
    by_trouble: BTreeMap<(BrokerId, Trouble), Clock>,
    /// When a broker last returned after it had been down for the whole waiting time.
    returned_at: Option<MonoMillis>,
    version: Option<ImageVersion>,
}

#[derive(Debug)]
struct Clock {
    is_running: bool,
    /// When the clock last started or stopped.
    since: MonoMillis,
    /// How long it has run before that.
    earlier: Duration,
}

impl Clocks {
    /// Whether [`Self::survey`] has to look at every partition of this image.
    pub fn needs_scan(&self, image: &MetadataImage) -> bool {
        self.version != Some(image.version()) && has_lagging_broker(image)
    }

    /// Updates the clocks, and returns a survey without voters and disks.
    pub fn survey(
        &mut self,
        now: MonoMillis,
        settings: &Settings,
        image: &MetadataImage,
    ) -> Survey {
        let wait = healing::wait(&settings.fixed, image).unwrap_or(healing::WAIT_DEFAULT);
        self.by_trouble
            .retain(|_, clock| clock.is_running || now.since(clock.since) < wait);
        if self.version.replace(image.version()) != Some(image.version()) {
            self.start_and_stop(now, wait, image);
        }
        let running = self.by_trouble.iter().filter(|(_, clock)| clock.is_running);
        let remaining = running.map(|(key, clock)| {
            let elapsed = clock.earlier + now.since(clock.since);
            (*key, wait.saturating_sub(elapsed))
        });
        let pause = match self.returned_at {
            Some(at) => wait.min(PAUSE_MAX).saturating_sub(now.since(at)),
            None => Duration::ZERO,
        };
        Survey {
            remaining: remaining.collect(),
            pause,
            ..Survey::default()
        }
    }

    fn start_and_stop(&mut self, now: MonoMillis, wait: Duration, image: &MetadataImage) {
        let current = troubles(image);
        for key in &current {
            self.by_trouble.entry(*key).or_insert(Clock {
                is_running: true,
                since: now,
                earlier: Duration::ZERO,
            });
        }
        for (&(id, trouble), clock) in &mut self.by_trouble {
            if clock.is_running == current.contains(&(id, trouble)) {
                continue;
            }
            if clock.is_running {
                let lasted = now.since(clock.since);
                clock.earlier += lasted;
                if trouble == Trouble::Down && lasted >= wait && is_running(image, id) {
                    self.returned_at = Some(now);
                }
            }
            clock.is_running = !clock.is_running;
            clock.since = now;
        }
        self.by_trouble
            .retain(|(id, _), clock| clock.is_running || !is_in_sync(image, *id));
    }
}

fn is_running(image: &MetadataImage, id: BrokerId) -> bool {
    image.brokers().find(id).is_some_and(|it| !it.is_fenced)
}

fn is_in_sync(image: &MetadataImage, id: BrokerId) -> bool {
    let load = image.topics().load(id);
    load.in_sync == load.replicas
}

fn has_lagging_broker(image: &MetadataImage) -> bool {
    let mut brokers = image.brokers().iter();
    brokers.any(|it| !it.is_fenced && !is_in_sync(image, it.id))
}

fn troubles(image: &MetadataImage) -> BTreeSet<(BrokerId, Trouble)> {
    let mut found = BTreeSet::new();
    let registered = image.brokers().iter().map(|it| it.id);
    for id in registered.chain(image.topics().loads().map(|(id, _)| id)) {
        if !is_running(image, id) {
            found.insert((id, Trouble::Down));
        } else if !image.directory_states(id).full.is_empty() {
            found.insert((id, Trouble::Full));
        }
    }
    if !has_lagging_broker(image) {
        return found;
    }
    for (_, partition) in image.topics().iter().flat_map(|it| it.partitions()) {
        for (&id, &directory) in partition.replicas.iter().zip(&partition.directories) {
            if !partition.isr.contains(&id)
                && is_running(image, id)
                && image.is_unavailable(partition, id)
            {
                found.insert((id, Trouble::Offline(directory)));
            }
        }
    }
    found
}
