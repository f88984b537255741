//! The background jobs that use a node's replicas. At shutdown, the jobs are told to stop before
//! the node closes its logs.

use std::io;
use std::sync::Arc;

use ottla_delivery::Deliveries;
use ottla_mirror::Mirrors;
use ottla_runtime::jobs::{Needs, Runner};
use ottla_storage::fs::Fs;

use crate::broker::control::unclean_recovery;
use crate::broker::upkeep::{compaction_floor, directory_throttle, kept_topics, repair, scrub};
use crate::broker::{Broker, transactions};
use crate::net::peers::PeerPool;

/// The nice value of the scrubber, the thread that verifies logs in the background. 19 is the
/// lowest priority.
const SCRUBBER_NICENESS: i32 = 19;

/// The jobs that get their threads only once they are needed.
pub(super) struct OnDemand {
    pub(super) mirrors: Mirrors,
    pub(super) tiering: ottla_tiering::Service,
    pub(super) deliveries: Deliveries,
}

#[derive(Debug)]
pub(super) struct BackgroundJobs {
    awaited_jobs: Runner,
    /// The jobs that `stop` does not wait for, because they may be in the middle of a slow call to
    /// a disk or an object store.
    detached_jobs: Runner,
}

impl BackgroundJobs {
    pub(super) fn start(
        broker: &Arc<Broker>,
        fs: &Arc<dyn Fs>,
        on_demand: OnDemand,
    ) -> io::Result<Self> {
        let problems = broker.problem_list();
        let mut awaited_jobs = Runner::new(problems);
        let mut detached_jobs = Runner::new(problems);

        // The thread that sends transaction markers also runs the pool of connections to other
        // brokers.
        let own = broker.clone();
        let runtime = awaited_jobs.start("markers", Needs::Sockets, || {
            transactions::send_markers(own)
        })?;
        let security = broker.security.to_brokers.clone();
        broker
            .peers
            .get_or_init(|| Box::new(PeerPool::new(runtime, security)));

        let own = broker.clone();
        awaited_jobs.start("repair", Needs::Timers, || run_replica_maintenance(own))?;
        let own = broker.clone();
        let fs = fs.clone();
        detached_jobs.start("scrubber", Needs::Timers, async || {
            if let Err(error) = ottla_platform::process::lower_thread_priority(SCRUBBER_NICENESS) {
                tracing::debug!(%error, "could not lower the scrubber's priority");
            }
            scrub::run(own, fs).await;
        })?;
        let own = broker.clone();
        detached_jobs.start("supervisor", Needs::Timers, || {
            run_supervisor(own, on_demand)
        })?;
        Ok(Self {
            awaited_jobs,
            detached_jobs,
        })
    }

    /// Stops the jobs. Transaction markers that have not been written yet are left to the next
    /// coordinator.
    pub(super) fn stop(self) {
        drop(self.detached_jobs);
        self.awaited_jobs.stop();
    }
}

async fn run_replica_maintenance(broker: Arc<Broker>) {
    tokio::join!(
        repair::run(broker.clone()),
        unclean_recovery::run(broker.clone()),
        kept_topics::run(broker.clone()),
        directory_throttle::run(broker.clone()),
        compaction_floor::run(broker),
    );
}

/// Watches for problems, runs the background work of share groups and the schema registry, and
/// returns free memory to the system. Starts the other jobs once they are needed.
async fn run_supervisor(broker: Arc<Broker>, on_demand: OnDemand) {
    let OnDemand {
        mut mirrors,
        mut tiering,
        deliveries,
    } = on_demand;
    let runner = || Runner::new(broker.problem_list());
    let run_mirrors = async {
        mirrors.needed().await;
        runner()
            .run("mirror", Needs::Sockets, || mirrors.run())
            .await;
    };
    let run_tiering = async {
        tiering.needed().await;
        runner()
            .run("tiering", Needs::Sockets, || tiering.run())
            .await;
    };
    let run_deliveries = async {
        deliveries.needed().await;
        runner()
            .run("delivery", Needs::Sockets, || deliveries.run())
            .await;
    };
    tokio::join!(
        broker.clone().watch_problems(),
        broker.clone().attend_share_groups(),
        broker.attend_registry(ottla_mirror::selects),
        super::trimming::run(),
        run_mirrors,
        run_tiering,
        run_deliveries
    );
}
