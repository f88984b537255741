//! Logs when this node, as the quorum's leader, loses contact with a majority of the voters, and
//! when it regains that contact.

use std::time::Duration;

use ottla_raft::{Raft, majority};
use ottla_runtime::task;

use super::describe_dns_resolution;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// While the leader cannot reach a majority of the voters, it repeats its warning every
/// `CHECKS_PER_WARNING * CHECK_INTERVAL`.
const CHECKS_PER_WARNING: u32 = 20;

/// Warns while this node is the leader but cannot reach a majority of the voters. Runs until the
/// node stops.
pub(super) async fn warn_about_lost_majority(raft: Raft) {
    let mut failed_checks = 0_u32;
    let mut leadership = raft.leadership();
    loop {
        leadership.mark_unchanged();
        let before = raft.metrics();
        // Only a leader can lose its majority. On other nodes, sleep until the leadership changes
        // instead of polling.
        if failed_checks == 0
            && before.leader != Some(before.node)
            && leadership.changed().await.is_err()
        {
            return;
        }
        task::sleep_aligned(CHECK_INTERVAL).await;
        let metrics = raft.metrics();
        let Some(silent) = metrics.lost_majority() else {
            if std::mem::take(&mut failed_checks) > 1 && metrics.leader == Some(metrics.node) {
                tracing::info!("a majority of the quorum's voters answers again");
            }
            continue;
        };
        // Warn at the second failed check, and then every `CHECKS_PER_WARNING` checks. A single
        // check can fail just because this process was suspended and has not read the responses
        // yet.
        if failed_checks % CHECKS_PER_WARNING == 1 {
            let reason = majority::describe(metrics.node, &silent);
            let voters = silent.iter().filter_map(|node| metrics.voters.get(node));
            let resolved: String = voters
                .map(|it| describe_dns_resolution(&it.address))
                .collect();
            tracing::warn!("the quorum has no leader: {reason}{resolved}");
        }
        failed_checks = failed_checks.saturating_add(1);
    }
}
