//! Ensures that dead letters are written and retry delays expire even while no member of a share
//! group is fetching.
//!
//! A partition's leader does this work, but a new leader does not know which groups read the
//! partition. So each group coordinator periodically tells the leaders which partitions have such
//! work pending. It also reports the groups whose letters would lack their records, because only it
//! knows which topics an idle group reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::names::GroupId;
use ottla_coordinator::group::share::FetchShareOffsets;
use ottla_coordinator::share::Progress;
use ottla_metadata::TopicId;
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::problems::Problem;
use ottla_wire::api::ApiKey;

use super::{inspect, problems, rules_of_group};
use crate::Broker;
use crate::request::context::Context;

const PENDING_WORK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The topics that each share group reads.
type Sources = BTreeMap<GroupId, BTreeSet<TopicId>>;

impl Broker {
    /// Periodically checks the share groups that this broker coordinates for pending dead letters
    /// and retry delays, and notifies the partitions' leaders. A new leader would otherwise not
    /// know of that work until a member fetches. Runs until the future is dropped.
    pub async fn attend_share_groups(self: Arc<Self>) {
        let mut version = None;
        let mut groups = Vec::new();
        let mut sources = Sources::new();
        let mut reporter = self.problem_list().reporter();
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
            let mut earlier = std::mem::take(&mut sources);
            for group in &groups {
                let topics = notify_leaders_of_pending_work(&self, group.clone()).await;
                let topics = topics.or_else(|| earlier.remove(group));
                sources.insert(group.clone(), topics.unwrap_or_default());
            }
            let broker = self.clone();
            let asked = sources.clone();
            let check = move || withheld_copies_problems(&broker, &asked);
            if let Ok(found) = tokio::task::spawn_blocking(check).await {
                reporter.replace(found, Vec::new());
            }
        }
    }
}

fn withheld_copies_problems(broker: &Broker, sources: &Sources) -> Vec<Problem> {
    let image = broker.metadata.image();
    let mut found = Vec::new();
    for (group, topics) in sources {
        for topic in topics.iter().filter_map(|id| image.topics().by_id(*id)) {
            found.extend(problems::withheld_copies_problem(
                broker,
                group.as_str(),
                topic.name(),
            ));
        }
    }
    found
}

/// Finds the partitions in which the share group has pending dead letters or retries, and notifies
/// their leaders. Returns the topics that the group reads, or `None` if a step fails or times out.
/// The caller can ignore a failure, because it calls this function again periodically.
async fn notify_leaders_of_pending_work(
    broker: &Arc<Broker>,
    group: GroupId,
) -> Option<BTreeSet<TopicId>> {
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
    let topics = offsets.keys().map(|(topic, _)| *topic).collect_tree();
    offsets.retain(|_, it| it.progress.as_ref().is_some_and(Progress::has_work));
    if offsets.is_empty() {
        return Some(topics);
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
    broker.long_requests.run_job(work).await?;
    Some(topics)
}
