//! Ensures that dead letters are written and retry delays expire even while no member of a share
//! group is fetching.
//!
//! A partition's leader does this work, but a new leader does not know which groups read the
//! partition. So each group coordinator periodically tells the leaders which partitions have such
//! work pending.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::names::GroupId;
use ottla_coordinator::group::share::FetchShareOffsets;
use ottla_coordinator::share::Progress;
use ottla_wire::api::ApiKey;

use super::{inspect, problems, rules_of_group};
use crate::Broker;
use crate::context::Context;

const PENDING_WORK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl Broker {
    /// Periodically checks the share groups that this broker coordinates for pending dead letters
    /// and retry delays, and notifies the partitions' leaders. A new leader would otherwise not
    /// know of that work until a member fetches. Runs until the future is dropped.
    pub async fn attend_share_groups(self: Arc<Self>) {
        let mut version = None;
        let mut groups = Vec::new();
        loop {
            tokio::time::sleep(PENDING_WORK_CHECK_INTERVAL).await;
            let image = self.metadata.image();
            if version.replace(image.version()) != Some(image.version()) {
                groups = problems::coordinated_groups_with_overrides(&self, &image)
                    .map(GroupId::from)
                    .collect();
                groups.retain(|group| {
                    let rules = rules_of_group(&self, group);
                    rules.has_dead_letters || !rules.retry_delay.is_zero()
                });
            }
            for group in &groups {
                notify_leaders_of_pending_work(&self, group.clone()).await;
            }
        }
    }
}

/// Finds the partitions in which the share group has pending dead letters or retries, and notifies
/// their leaders. Returns `None` if a step fails or times out. The caller can ignore that, because
/// it calls this function again periodically.
async fn notify_leaders_of_pending_work(broker: &Arc<Broker>, group: GroupId) -> Option<()> {
    let (partition, _) = broker
        .coordinators
        .locate(&broker.metadata.load(), group.as_str())?;
    let asked = broker
        .coordinators
        .ask(partition, FetchShareOffsets(group.clone()));
    let mut offsets = tokio::time::timeout(PENDING_WORK_CHECK_INTERVAL, asked.answer())
        .await
        .ok()?
        .ok()?;
    offsets.retain(|_, it| it.progress.as_ref().is_some_and(Progress::has_work));
    if offsets.is_empty() {
        return Some(());
    }
    let keys = offsets
        .keys()
        .map(|(topic, index)| (topic.uuid(), index.get()))
        .collect();
    let own = broker.clone();
    let work = move |core| async move {
        let cx = Context::for_internal_request(own, core, ApiKey::InspectSharePartitions);
        inspect::ask_leaders_for_partition_state(&cx, &group, keys, false, &|_| true).await;
    };
    broker.long_requests.run_job(work).await
}
