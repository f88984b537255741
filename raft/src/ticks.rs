//! Stops the engine's clock while this node follows, so that an idle follower wakes only for its leader's calls.
//!
//! The engine needs its ticks to send heartbeats and to step down; elections have their own timer. openraft can discard ticks,
//! but its task then still wakes for each of them. That task is the only caller of [`sleep_until`].

use std::future::Future;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::engine::Engine;

tokio::task_local! {
    /// Whether the engine that this task belongs to needs ticks. A thread may run several engines.
    static IS_NEEDED: Option<watch::Receiver<bool>>;
}

/// Runs `start`, which starts an engine. The clock of that engine runs only while its node stands for election or leads.
pub(crate) async fn only_as_leader<E>(
    start: impl Future<Output = Result<Engine, E>>,
) -> Result<Engine, E> {
    let (need, is_needed) = watch::channel(true);
    let engine = IS_NEEDED.scope(Some(is_needed), start).await?;
    let mut metrics = engine.server_metrics();
    tokio::spawn(async move {
        while metrics.changed().await.is_ok() {
            let now = metrics.borrow_and_update();
            // Not the server state: a leader that has left the membership needs a tick to step down.
            need.send_replace(now.vote.leader_id.voted_for == Some(now.id));
        }
    });
    Ok(engine)
}

/// Makes a task that the engine spawns belong to the same engine.
pub(crate) fn inherit<T: Future>(task: T) -> impl Future<Output = T::Output> {
    IS_NEEDED.scope(current(), task)
}

/// Waits until `deadline` has passed and the engine needs a tick.
pub(crate) async fn sleep_until(deadline: Instant) {
    if let Some(mut is_needed) = current()
        && is_needed.wait_for(|is_needed| *is_needed).await.is_err()
    {
        // The engine has stopped.
        std::future::pending::<()>().await;
    }
    tokio::time::sleep_until(deadline).await;
}

fn current() -> Option<watch::Receiver<bool>> {
    IS_NEEDED.try_with(Clone::clone).ok().flatten()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_spawned_clock_ticks_only_once_it_is_needed() {
        let (need, is_needed) = watch::channel(false);
        let tick = sleep_until(Instant::now() + Duration::from_millis(60));
        let mut tick = IS_NEEDED.sync_scope(Some(is_needed), || tokio::spawn(inherit(tick)));
        assert!(timeout(Duration::from_secs(1), &mut tick).await.is_err());
        need.send_replace(true);
        assert!(timeout(Duration::from_millis(1), tick).await.is_ok());
    }
}
