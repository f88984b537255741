//! Logs when this node leads the quorum without a majority, and when the majority is back.

use std::time::Duration;

use ottla_raft::{Raft, majority};

use crate::task;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The warning is repeated after this many checks.
const CHECKS_PER_WARNING: u32 = 20;

/// Runs for as long as the node does.
pub(super) async fn watch(raft: Raft) {
    let mut looks = 0_u32;
    let mut leadership = raft.leadership();
    loop {
        leadership.mark_unchanged();
        let before = raft.metrics();
        // Only a leader has a majority to lose, so the other nodes need not wake.
        if looks == 0 && before.leader != Some(before.node) && leadership.changed().await.is_err() {
            return;
        }
        task::sleep_aligned(CHECK_INTERVAL).await;
        let metrics = raft.metrics();
        let Some(silent) = metrics.lost_majority() else {
            if std::mem::take(&mut looks) > 1 && metrics.leader == Some(metrics.node) {
                tracing::info!("a majority of the quorum's voters answers again");
            }
            continue;
        };
        // Do not warn at the first failed check, because a process that was just resumed has not had time to receive any responses.
        if looks % CHECKS_PER_WARNING == 1 {
            let reason = majority::describe(metrics.node, &silent);
            tracing::warn!("the quorum has no leader: {reason}");
        }
        looks = looks.saturating_add(1);
    }
}
