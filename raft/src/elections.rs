//! When this node stands for election, and for whom it votes.
//!
//! openraft holds the pre-vote and the election, but its timer is off. That timer waits for openraft's lease, which never ends
//! here (see [`voting`]). openraft also knows a voter by its id alone, so a node whose disk was replaced would count itself among
//! the voters of the oldest entries that it reads, and lead them.
//!
//! - A node stands after a silence whose length is drawn anew each time, and only if a majority grants its pre-vote.
//! - It stands, and votes, only if the newest membership that it holds, committed or not, names it *with its directory*. The
//!   first voters of a new cluster hold none yet, and vote.
//! - A leader that others should replace, because its disk is full or it leaves the quorum, stops its heartbeats, so that one
//!   of them takes over.

mod silence;
mod standing;
mod unfit_leader;
mod voting;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, timeout};

use crate::config::Timing;
use crate::engine::{Engine, EngineFatal};
use crate::log::LogStore;
use crate::types::{DirectoryId, NodeId};

pub(crate) use silence::{Hearing, Silence};
pub(crate) use standing::Standing;
use unfit_leader::UnfitLeader;
pub(crate) use voting::ENGINE_LEASE;

/// Between two looks of a leader whether it should go on.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// What a voter that should not lead waits longer than others. Also longer than a leader like it steps aside, which is no
/// better and no worse.
const UNFIT_WAIT: Duration = unfit_leader::ASIDE.saturating_mul(2);

/// A candidate writes its vote, its victory and its first entry, one after the other.
const WRITES_PER_ELECTION: u32 = 3;

/// Who this node is, how it keeps time, and what it watches.
#[derive(Clone)]
pub(crate) struct Elections {
    pub(crate) node: NodeId,
    pub(crate) directory: DirectoryId,
    pub(crate) timing: Timing,
    pub(crate) silence: Silence,
    pub(crate) log: LogStore,
    /// Whether this node leads and waits for another one to take over.
    pub(crate) is_aside: Arc<AtomicBool>,
    /// Whether this node is about to leave the quorum.
    pub(crate) is_leaving: Arc<AtomicBool>,
}

impl Elections {
    /// What the engine is at, and what this node is. The metrics tell of it a moment later.
    async fn look(&self, engine: &Engine) -> Result<(ServerState, Standing), EngineFatal> {
        let (node, directory) = (self.node, self.directory);
        let look = engine.with_raft_state(move |state| {
            let membership = state.membership_state.effective().membership();
            (
                state.server_state,
                Standing::of(node, directory, membership),
            )
        });
        look.await
    }

    /// Stands at once if nobody else can win: waiting would only delay the start.
    pub(crate) async fn stand_if_alone(&self, engine: &Engine) -> Result<(), EngineFatal> {
        let (_, standing) = self.look(engine).await?;
        if standing == Standing::Alone {
            engine.trigger().elect(false).await?;
        }
        Ok(())
    }

    /// Whether another voter would lead better: this one has no space, or leaves.
    pub(crate) fn is_unfit(&self) -> bool {
        self.log.is_full() || self.is_leaving.load(Ordering::Relaxed)
    }

    /// Stands for election whenever it is time, until the engine stops.
    pub(crate) async fn run(self, engine: Engine) {
        let mut unfit = UnfitLeader::default();
        let mut was_busy = false;
        // The engine's end is the only error.
        while let Ok((state, standing)) = self.look(&engine).await {
            if state == ServerState::Leader {
                self.lead(&engine, &mut unfit, standing).await;
                continue;
            }
            self.set_aside(&engine, false);
            let longer = || {
                if self.is_unfit() {
                    UNFIT_WAIT
                } else {
                    Duration::ZERO
                }
            };
            self.silence
                .too_long(&self.timing, longer, || self.log.writes().last())
                .await;
            let asked = Instant::now();
            let Ok((state, standing)) = self.look(&engine).await else {
                return;
            };
            if self.silence.has_ended_since(asked) {
                was_busy = false;
                continue;
            }
            // A slow answer may mean that the engine works on a leader's call, so the wait begins anew. Only once in a row:
            // on a machine that is always slow no node would ever stand.
            let is_busy = asked.elapsed() > self.timing.heartbeat;
            if !standing.may_stand() || (is_busy && !was_busy) {
                was_busy = is_busy;
                self.silence.begin_anew();
            } else if state != ServerState::Leader {
                was_busy = false;
                self.silence.canvasses();
                if voting::canvass(&engine).await.is_err() {
                    return;
                }
            }
        }
    }

    /// Goes on leading until something changes, or it is time to look again whether it should.
    async fn lead(&self, engine: &Engine, unfit: &mut UnfitLeader, standing: Standing) {
        let is_unfit = self.is_unfit() && standing != Standing::Alone;
        self.set_aside(engine, unfit.steps_aside(Instant::now(), is_unfit));
        self.silence.has_leader();
        let mut metrics = engine.server_metrics();
        drop(metrics.borrow_and_update());
        drop(timeout(LOOK_EVERY, metrics.changed()).await);
    }

    fn set_aside(&self, engine: &Engine, is_aside: bool) {
        if self.is_aside.swap(is_aside, Ordering::Relaxed) != is_aside {
            engine.runtime_config().heartbeat(!is_aside);
        }
    }
}
