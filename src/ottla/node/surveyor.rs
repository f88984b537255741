//! Surveys the brokers while this node is the controller, and has the controller start the
//! automatic moves that are due. In a cluster at rest it sends nothing, unless balancing is on.

mod measure;

use std::sync::Arc;
use std::time::Duration;

use ottla_quorum::broker_id;
use ottla_raft::Raft;
use ottla_runtime::task;
use ottla_telemetry::clock;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::controller::survey::{Clocks, Disks, Survey};
use crate::controller::{Command, ControllerHandle, Settings};
use crate::metadata::{ImageVersion, MetadataImage, Publisher};
use crate::net::peers::Peers;

const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(30);
const FRESH_FOR: Duration = Duration::from_secs(3);
/// The longest time between two rounds. A change of the metadata starts the next one earlier.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long a round waits for further changes of the metadata.
const GATHER_TIME: Duration = Duration::from_millis(100);
/// A plan is followed by a pause of this many times its duration, to bound its share of a core.
const REST_FACTOR: u32 = 9;
const REST_MAX: Duration = Duration::from_secs(5);

pub(super) struct Surveyor {
    pub(super) raft: Raft,
    pub(super) metadata: Publisher,
    pub(super) controller: ControllerHandle,
    pub(super) settings: Settings,
    pub(super) peers: Box<dyn Peers>,
}

/// What the surveyor remembers during one term.
#[derive(Default)]
struct Memory {
    clocks: Clocks,
    measured: Option<(Instant, Arc<Disks>)>,
    /// What the last plan was based on.
    planned: Option<(ImageVersion, Arc<Survey>)>,
}

impl Surveyor {
    pub(super) async fn run(self) {
        let leadership = self.raft.leadership();
        let led_term = || {
            let now = *leadership.borrow();
            (now.leader == Some(self.raft.node())).then_some(now.term)
        };
        let mut versions = self.metadata.versions();
        loop {
            let term = led_term();
            let mut memory = Memory::default();
            while term.is_some() && led_term() == term {
                versions.mark_unchanged();
                self.round(&mut memory).await;
                tokio::select! {
                    () = task::sleep_aligned(POLL_INTERVAL) => {}
                    Ok(()) = versions.changed() => sleep(GATHER_TIME).await,
                }
            }
            drop(memory);
            self.controller.set_survey(Arc::default());
            let mut changes = leadership.clone();
            if changes
                .wait_for(|now| now.leader == Some(self.raft.node()))
                .await
                .is_err()
            {
                return;
            }
        }
    }

    async fn round(&self, memory: &mut Memory) {
        let image = self.metadata.image();
        let mut survey = self.read_clocks(&mut memory.clocks, &image).await;
        if !survey.needs_disks(&self.settings, &image) {
            memory.measured = None;
            memory.planned = None;
            return self.controller.set_survey(Arc::new(survey));
        }
        let voters = self.raft.metrics().voters.into_keys();
        survey.voters.extend(voters.filter_map(broker_id));
        survey.disks = self.disks(memory, &image, MEASUREMENT_INTERVAL).await;
        let planned = memory.planned.as_ref();
        let is_planned =
            planned.is_some_and(|(version, it)| *version == image.version() && it.is_like(&survey));
        if !is_planned && survey.needs_fresh_disks(&image) {
            survey.disks = self.disks(memory, &image, FRESH_FOR).await;
        }
        let survey = Arc::new(survey);
        self.controller.set_survey(survey.clone());
        if !is_planned {
            let began = Instant::now();
            let outcome = self
                .controller
                .submit(Command::MoveReplicas(survey.clone()))
                .await;
            sleep((began.elapsed() * REST_FACTOR).min(REST_MAX)).await;
            if outcome.is_err() {
                return;
            }
        }
        memory.planned = Some((image.version(), survey));
    }

    /// Measures the disks, unless the last measurement is valid and younger than `age_max`.
    async fn disks(
        &self,
        memory: &mut Memory,
        image: &Arc<MetadataImage>,
        age_max: Duration,
    ) -> Option<Arc<Disks>> {
        let measured = memory.measured.as_ref();
        if measured.is_none_or(|(at, disks)| at.elapsed() >= age_max || disks.is_outdated(image)) {
            let listener = &self.settings.inter_broker_listener;
            let disks = measure::disks(image, listener, &*self.peers).await;
            memory.measured = disks.map(|it| (Instant::now(), Arc::new(it)));
        }
        memory.measured.as_ref().map(|(_, disks)| disks.clone())
    }

    /// A scan of all partitions runs on another thread, so that it cannot delay the heartbeats.
    async fn read_clocks(&self, clocks: &mut Clocks, image: &Arc<MetadataImage>) -> Survey {
        if !clocks.needs_scan(image) {
            return clocks.survey(clock::mono(), &self.settings, image);
        }
        let mut moved = std::mem::take(clocks);
        let settings = self.settings.clone();
        let image = image.clone();
        let scanned =
            spawn_blocking(move || (moved.survey(clock::mono(), &settings, &image), moved));
        // The thread fails only while the node stops.
        let (survey, moved) = scanned.await.unwrap_or_default();
        *clocks = moved;
        survey
    }
}
