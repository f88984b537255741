//! Fetches records that a mirrored topic has lost from the source cluster, from which the topic is
//! copied.

use std::ops::Range;

use ottla_metadata::mirror::NO_MIRROR;
use ottla_replica::ReplicaKey;
use ottla_replica::repair::Lent;
use ottla_storage::Offset;
use tokio::sync::{mpsc, oneshot};

use crate::Broker;
use crate::remote::Answer;

/// A request to a mirror's source cluster for the first records of `hole`, an offset range that the
/// local log lacks.
///
/// The answer is `None` if the source has no matching records, for example because its log has
/// diverged from the local log. If the answer is an error, it remains unknown whether the source
/// has the records.
pub struct Loan {
    pub key: ReplicaKey,
    pub hole: Range<Offset>,
    pub answer: Answer<Option<Lent>>,
}

impl Broker {
    /// Returns the receiving end of a channel, for the mirror task. Through it, log repair asks
    /// that task to fetch lost records from the source cluster. Call this method only once: a
    /// second call returns a closed channel.
    pub fn loans(&self) -> mpsc::Receiver<Loan> {
        let (sender, loans) = mpsc::channel(super::CONCURRENT_REPAIRS_MAX);
        self.loans.get_or_init(|| sender);
        loans
    }

    pub(super) fn has_mirror_source(&self, key: ReplicaKey) -> bool {
        let image = self.metadata.load();
        let state = image.mirrors().topic(key.topic);
        state.is_some_and(|it| it.mirror != NO_MIRROR && it.promotion().is_none())
    }

    /// Asks the source cluster of a mirrored topic for the first records of the missing range
    /// `hole`. Returns `None` if the source has no matching records (see [`Loan`]), if `hole` is
    /// empty, or if the topic has no source cluster.
    pub(super) async fn fetch_from_mirror_source(
        &self,
        key: ReplicaKey,
        hole: Range<Offset>,
    ) -> Result<Option<Lent>, String> {
        if hole.is_empty() || !self.has_mirror_source(key) {
            return Ok(None);
        }
        let answered = async {
            let (answer, answered) = oneshot::channel();
            self.loans
                .get()?
                .send(Loan { key, hole, answer })
                .await
                .ok()?;
            answered.await.ok()
        };
        answered
            .await
            .ok_or("this broker is starting or stopping")?
    }
}
