//! Detects dead brokers by probing them. A probe is a test connection to the broker's address, and
//! runs in its own task.
//!
//! - If a broker registers while its previous process may still be running, the registration waits
//!   for a probe of that process. No other command waits for a probe.
//! - After a refused connection the broker counts as dead. Any other result proves nothing, because
//!   a process takes a while to exit and a probe can time out. A suspected broker is therefore
//!   probed again until its session is extended or expires.
//! - The command that fences a dead broker carries the probed broker epoch, so it cannot affect a
//!   process that registered later.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_metadata::image::BrokerImage;
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_storage::time::MonoMillis;
use tokio::sync::mpsc;

use crate::command::RegisterError;
use crate::handle::{Request, SuspectedBroker};
use crate::probe::Prober;
use crate::{Command, Outcome, Sessions, Settings};

/// The capacity of the channel for probe results. When it is full, the probe tasks wait.
const PROBE_RESULT_QUEUE_CAPACITY: usize = 64;

/// The delay between two probes of a suspected broker.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// The controller's in-memory state about the liveness of brokers.
#[derive(Debug)]
pub(super) struct FailureDetector<P> {
    node: BrokerId,
    prober: P,
    /// The name of the inter-broker listener, which probes connect to. They avoid the addresses
    /// advertised to clients, because such an address might resolve to the controller's own host
    /// instead of the broker's.
    listener: String,
    pub(super) sessions: Sessions,
    running_probes: BTreeSet<SuspectedBroker>,
    /// The brokers that may have died. The value is the session deadline that the broker had when
    /// it became suspect. If its deadline has changed since then, the broker has sent a heartbeat,
    /// and probing stops.
    suspected: BTreeMap<SuspectedBroker, MonoMillis>,
    /// Registration requests for a broker id that an earlier process still holds. They wait until a
    /// probe shows whether that process is dead.
    deferred_registrations: BTreeMap<BrokerId, Vec<Request>>,
    result_sender: mpsc::Sender<ProbeResult>,
    result_receiver: mpsc::Receiver<ProbeResult>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ProbeResult {
    suspect: SuspectedBroker,
    is_gone: bool,
}

impl<P: Prober> FailureDetector<P> {
    pub(super) fn new(node: BrokerId, settings: &Settings, prober: P) -> Self {
        let (ends, ended) = mpsc::channel(PROBE_RESULT_QUEUE_CAPACITY);
        Self {
            node,
            prober,
            listener: settings.inter_broker_listener.clone(),
            sessions: Sessions::with_settings(settings),
            running_probes: BTreeSet::new(),
            suspected: BTreeMap::new(),
            deferred_registrations: BTreeMap::new(),
            result_sender: ends,
            result_receiver: ended,
        }
    }

    /// Starts a new session for every broker when this node becomes the controller. Also starts
    /// probing the unfenced brokers on other nodes, in case one of them has died.
    pub(super) fn on_activation(&mut self, now: MonoMillis, image: &MetadataImage) {
        self.sessions.activate(now, image);
        self.suspected.clear();
        for broker in image.brokers().iter() {
            if !broker.is_fenced && broker.id != self.node {
                let epoch = broker.epoch;
                let broker = broker.id;
                self.start_probing_if_fenceable(now, image, SuspectedBroker { broker, epoch });
            }
        }
    }

    /// Starts probing a broker whose process may have died, by connecting to its address. Does
    /// nothing if the controller would not fence the broker even if that connection were refused.
    pub(super) fn start_probing_if_fenceable(
        &mut self,
        now: MonoMillis,
        image: &MetadataImage,
        suspect: SuspectedBroker,
    ) {
        let SuspectedBroker { broker, epoch } = suspect;
        let deadline = self.sessions.deadline(broker, epoch);
        if let Some(broker) = self.sessions.suspect(now, image, broker, epoch) {
            self.suspected.extend(deadline.map(|at| (suspect, at)));
            self.spawn_probe(broker, Duration::ZERO);
        }
    }

    /// Intercepts the registration of a broker whose previous process may still be running, and
    /// returns `None`. The registration waits until that process has been probed, or is refused if
    /// the process has no address to probe. Any other request is returned unchanged.
    pub(super) fn intercept_conflicting_registration(
        &mut self,
        now: MonoMillis,
        image: &MetadataImage,
        request: Request,
    ) -> Option<Request> {
        let Command::RegisterBroker(command) = &request.command else {
            return Some(request);
        };
        let Some(rival) = self.sessions.rival(now, image, command) else {
            return Some(request);
        };
        if rival.endpoint(&self.listener).is_none() {
            refuse_duplicate_registration(request, rival.id);
            return None;
        }
        self.deferred_registrations
            .entry(rival.id)
            .or_default()
            .push(request);
        self.spawn_probe(rival, Duration::ZERO);
        None
    }

    /// Waits for the next probe result. Cancel safe.
    pub(super) async fn next_probe_result(&mut self) -> ProbeResult {
        match self.result_receiver.recv().await {
            Some(probed) => probed,
            // The channel never closes, because `self` holds a sender.
            None => std::future::pending().await,
        }
    }

    /// Returns a probe result if one is ready.
    pub(super) fn try_next_probe_result(&mut self) -> Option<ProbeResult> {
        self.result_receiver.try_recv().ok()
    }

    /// Handles a probe's result. Returns the waiting registrations that may now proceed, and the
    /// broker to fence, if any.
    pub(super) fn handle_probe_result(
        &mut self,
        now: MonoMillis,
        image: &MetadataImage,
        probed: ProbeResult,
    ) -> (Vec<Request>, Option<SuspectedBroker>) {
        let ProbeResult { suspect, is_gone } = probed;
        self.running_probes.remove(&suspect);
        let deferred = self
            .deferred_registrations
            .remove(&suspect.broker)
            .unwrap_or_default();
        let SuspectedBroker { broker, epoch } = suspect;
        let suspected = self.suspected.remove(&suspect);
        if is_gone {
            if !deferred.is_empty() {
                // The broker's old process is dead, and a new one is waiting to register. End the
                // old session, which would block that registration.
                self.sessions.end(suspect.broker, suspect.epoch);
            }
            let found = self
                .sessions
                .suspect(now, image, suspect.broker, suspect.epoch);
            return (deferred, found.is_some().then_some(suspect));
        }
        for request in deferred {
            refuse_duplicate_registration(request, broker);
        }
        let is_silent = suspected.filter(|at| self.sessions.deadline(broker, epoch) == Some(*at));
        if let (Some(at), Some(found)) =
            (is_silent, self.sessions.suspect(now, image, broker, epoch))
        {
            self.suspected.insert(suspect, at);
            self.spawn_probe(found, PROBE_INTERVAL);
        }
        (Vec::new(), None)
    }

    /// Removes and returns the broker registrations that are on hold while a probe checks whether
    /// the broker's previous process is still running. The driver refuses them when it cannot act
    /// as the controller.
    pub(super) fn take_deferred_registrations(&mut self) -> Vec<Request> {
        let deferred = std::mem::take(&mut self.deferred_registrations);
        deferred.into_values().flatten().collect()
    }

    fn spawn_probe(&mut self, broker: &BrokerImage, after: Duration) {
        let suspect = SuspectedBroker {
            broker: broker.id,
            epoch: broker.epoch,
        };
        let Some(endpoint) = broker.endpoint(&self.listener) else {
            return;
        };
        if !self.running_probes.insert(suspect) {
            return;
        }
        let knock = self.prober.is_gone(endpoint);
        let ends = self.result_sender.clone();
        tokio::spawn(async move {
            tokio::time::sleep(after).await;
            let is_gone = knock.await;
            // Sending fails only if the driver has exited.
            let _ = ends.send(ProbeResult { suspect, is_gone }).await;
        });
    }
}

fn refuse_duplicate_registration(request: Request, broker: BrokerId) {
    let refused = Outcome::RegisterBroker(Err(RegisterError::Duplicate { broker }));
    let _ = request.answer.send(Ok(refused));
}
