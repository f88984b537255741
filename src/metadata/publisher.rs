//! Shares the latest image with all threads of the process, and notifies subscribers of changes.
//!
//! - Reading the image takes no lock, and the returned image never changes.
//! - A subscriber receives updates in order. If the subscriber falls behind, it receives the net
//!   effect of several log entries as one delta. There is no queue, so a slow subscriber neither
//!   builds up a backlog nor delays the quorum.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use crate::{ImageVersion, MetadataDelta, MetadataImage};

/// Holds the latest image. All clones share the same image.
#[derive(Clone, Debug)]
pub struct Publisher {
    current: Arc<ArcSwap<MetadataImage>>,
    version: watch::Sender<ImageVersion>,
}

/// An update delivered to a subscriber.
#[derive(Clone, Debug)]
pub struct Published {
    /// The changes since the subscriber's previous update.
    pub delta: MetadataDelta,
    /// The metadata image after the changes in `delta`.
    pub image: Arc<MetadataImage>,
}

/// A subscription to metadata changes.
#[derive(Debug)]
pub struct Subscription {
    current: Arc<ArcSwap<MetadataImage>>,
    version: watch::Receiver<ImageVersion>,
    seen: Arc<MetadataImage>,
}

impl Default for Publisher {
    fn default() -> Self {
        Self {
            current: Arc::new(ArcSwap::from_pointee(MetadataImage::default())),
            version: watch::Sender::new(ImageVersion::default()),
        }
    }
}

impl Publisher {
    /// The latest image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.current.load_full()
    }

    /// Borrows the latest image for brief use on this thread. This is cheaper than
    /// [`Publisher::image`].
    pub fn load(&self) -> arc_swap::Guard<Arc<MetadataImage>> {
        self.current.load()
    }

    /// Makes `image` the latest image, and notifies the subscribers.
    pub fn publish(&self, image: Arc<MetadataImage>) {
        let version = image.version();
        self.current.store(image);
        self.version.send_replace(version);
    }

    /// Watches the version of the latest image.
    pub fn versions(&self) -> watch::Receiver<ImageVersion> {
        self.version.subscribe()
    }

    /// Waits until the latest image has reached `version`. Returns false if the timeout `patience`
    /// expires first.
    pub async fn reached(&self, version: ImageVersion, patience: Duration) -> bool {
        let mut versions = self.version.subscribe();
        let reached = versions.wait_for(|current| *current >= version);
        matches!(tokio::time::timeout(patience, reached).await, Ok(Ok(_)))
    }

    /// Subscribes to changes. The first update contains the whole current image, as a delta from an
    /// empty one.
    pub fn subscribe(&self) -> Subscription {
        let mut version = self.version.subscribe();
        version.mark_changed();
        Subscription {
            current: self.current.clone(),
            version,
            seen: Arc::default(),
        }
    }
}

impl Subscription {
    /// Waits for the next update. Returns `None` once all clones of the `Publisher` are dropped.
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<Published> {
        loop {
            self.version.changed().await.ok()?;
            let image = self.current.load_full();
            // Skip an image that was already delivered. `publish` stores an image before it sends
            // the notification, so the previous call of `next` may already have loaded this image.
            if Arc::ptr_eq(&image, &self.seen) {
                continue;
            }
            let delta = MetadataDelta::between(&self.seen, &image);
            self.seen = image.clone();
            return Some(Published { delta, image });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Entry, FEATURE, Record};

    fn image_with_record(image: &MetadataImage, record: Record) -> Arc<MetadataImage> {
        let entry = Entry {
            decided_on: image.version().0,
            records: vec![record],
        };
        let outcome = image.apply(&entry);
        assert_eq!(outcome.rejection, None);
        Arc::new(outcome.image)
    }

    fn topic_record(n: u8) -> Record {
        Record::Topic {
            id: [n; 16],
            name: format!("t{n}"),
        }
    }

    #[tokio::test]
    async fn a_subscriber_gets_the_current_image_and_then_merged_deltas() {
        let publisher = Publisher::default();
        let feature = Record::FeatureLevel {
            name: FEATURE.to_owned(),
            level: 1,
        };
        publisher.publish(image_with_record(&publisher.image(), feature));
        publisher.publish(image_with_record(&publisher.image(), topic_record(1)));
        let mut subscription = publisher.subscribe();
        let first = subscription.next().await.unwrap();
        assert_eq!(first.delta.topics_created.len(), 1);
        publisher.publish(image_with_record(&publisher.image(), topic_record(2)));
        publisher.publish(image_with_record(&publisher.image(), topic_record(3)));
        let second = subscription.next().await.unwrap();
        assert_eq!(
            second.delta.topics_created.len(),
            2,
            "one delta for what was missed"
        );
        assert_eq!(second.image.version(), ImageVersion(4));
        drop(publisher);
        assert!(subscription.next().await.is_none());
    }

    #[tokio::test]
    async fn waiting_for_a_version_ends_when_it_is_published() {
        let publisher = Publisher::default();
        assert!(
            !publisher
                .reached(ImageVersion(1), Duration::from_millis(1))
                .await
        );
        let waiting = publisher.reached(ImageVersion(1), Duration::from_mins(1));
        let (reached, ()) = tokio::join!(waiting, async {
            publisher.publish(image_with_record(&publisher.image(), topic_record(1)));
        });
        assert!(reached);
    }
}
