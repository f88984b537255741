//! An in-memory quorum with a single node, for tests of the driver and of request handlers.

#![allow(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "a test ends at the first surprise"
)]

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_metadata::image::FeatureRange;
use ottla_metadata::record::{EndpointRecord, Entry, FEATURE_MAX, FEATURE_MIN};
use ottla_metadata::{BrokerEpoch, BrokerId, Incarnation, Publisher};
use ottla_raft::{LogIndex, StateMachine};
use ottla_storage::ids::DirectoryId;
use ottla_telemetry::counters::Counters;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use uuid::Uuid;

use crate::command::{BrokerState, ChangeBroker, RegisterBroker};
use crate::driver::{Driver, Leader, Quorum, QuorumError};
use crate::machine::MachineError;
use crate::{ControllerHandle, MetadataMachine, Prober, Settings, queues};

/// A timeout so long that no session expires by accident in a slow test.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_hours(1);

/// The state of the fake quorum, with fields through which a test injects faults.
pub struct Fake {
    machine: RefCell<MetadataMachine>,
    pub leader: watch::Sender<Leader>,
    pub entries: RefCell<Vec<Entry>>,
    pub fail_next: Cell<Option<QuorumError>>,
    /// If set, a proposal that returns the error in `fail_next` still applies its entry.
    pub is_applied_anyway: Cell<bool>,
    /// If set, the fake quorum applies this entry just before the controller's next proposal. That
    /// proposal is then based on stale metadata.
    pub intruder: RefCell<Option<Vec<u8>>>,
    pub entry_size_max: Cell<usize>,
    /// Simulates a leader that is cut off from the other nodes but has not noticed yet.
    pub is_isolated: Cell<bool>,
    /// The delay of the next proposal.
    pub delay_next: Cell<Duration>,
    /// How many times the driver has called `Quorum::barrier`.
    pub barriers: Cell<usize>,
    pub counters: Arc<Counters>,
}

/// Implements `Quorum` on top of `Fake`.
#[derive(Clone)]
struct FakeQuorum {
    fake: Rc<Fake>,
    leadership: watch::Receiver<Leader>,
}

impl Fake {
    fn apply_entry(&self, entry: &[u8]) -> Vec<u8> {
        let index = self.entries.borrow().len() as u64;
        self.machine.borrow_mut().apply(LogIndex(index), entry)
    }
}

impl Quorum for FakeQuorum {
    fn entry_size_max(&self) -> usize {
        self.fake.entry_size_max.get()
    }

    async fn propose(&self, entry: Vec<u8>) -> Result<Vec<u8>, QuorumError> {
        tokio::task::yield_now().await;
        let fake = &self.fake;
        if let Some(delay) = Some(fake.delay_next.take()).filter(|delay| !delay.is_zero()) {
            tokio::time::sleep(delay).await;
        }
        if fake.is_isolated.get() {
            return Err(QuorumError::OutcomeUnknown);
        }
        if let Some(intruder) = fake.intruder.take() {
            fake.apply_entry(&intruder);
        }
        if entry.len() > fake.entry_size_max.get() {
            let size = entry.len();
            let max = fake.entry_size_max.get();
            return Err(QuorumError::TooLarge { size, max });
        }
        if let Some(error) = fake.fail_next.take() {
            if fake.is_applied_anyway.get() {
                fake.apply_entry(&entry);
            }
            return Err(error);
        }
        fake.entries
            .borrow_mut()
            .push(Entry::decode(&entry).unwrap());
        Ok(fake.apply_entry(&entry))
    }

    async fn barrier(&self) -> Result<(), QuorumError> {
        self.fake.barriers.set(self.fake.barriers.get() + 1);
        match self.leader().node {
            Some(_) if !self.fake.is_isolated.get() => Ok(()),
            _ => Err(QuorumError::NotLeader { leader: None }),
        }
    }

    fn leader(&self) -> Leader {
        *self.leadership.borrow()
    }

    fn has_vote(&self, node: BrokerId) -> bool {
        self.leader().node == Some(node)
    }

    async fn leadership_changed(&mut self) -> bool {
        self.leadership.changed().await.is_ok()
    }
}

/// A fake prober. Every address accepts connections until a test sets `refuses_connections`.
#[derive(Clone, Debug, Default)]
pub(crate) struct FakeProber {
    pub(crate) refuses_connections: Arc<AtomicBool>,
    pub(crate) probe_count: Arc<AtomicUsize>,
    /// The address that was probed last.
    pub(crate) last: Arc<Mutex<Option<EndpointRecord>>>,
}

impl Prober for FakeProber {
    fn is_gone(&self, at: &EndpointRecord) -> impl Future<Output = bool> + Send + 'static {
        self.probe_count.fetch_add(1, Ordering::Relaxed);
        *self.last.lock().unwrap() = Some(at.clone());
        std::future::ready(self.refuses_connections.load(Ordering::Relaxed))
    }
}

/// Spawns a controller on node 1, which leads in term 1. Must be called inside a `LocalSet`. The
/// task exits when all handles are dropped.
pub fn spawn(
    publisher: Publisher,
    settings: Settings,
) -> (ControllerHandle, Rc<Fake>, JoinHandle<()>) {
    // The tests that use `spawn` send no regular heartbeats, so broker sessions must not expire.
    let session_timeout = SESSION_TIMEOUT;
    let settings = Settings {
        session_timeout,
        ..settings
    };
    spawn_with_prober(publisher, settings, FakeProber::default())
}

/// Like `spawn`, but uses the given prober and keeps the session timeout of `settings`.
pub(crate) fn spawn_with_prober(
    publisher: Publisher,
    settings: Settings,
    doors: FakeProber,
) -> (ControllerHandle, Rc<Fake>, JoinHandle<()>) {
    let on_fatal = Box::new(|error: &MachineError| panic!("{error}"));
    let node = BrokerId::from_wire(1).unwrap();
    let fake = Rc::new(Fake {
        machine: RefCell::new(MetadataMachine::new(publisher.clone(), on_fatal)),
        leader: watch::Sender::new(Leader {
            term: 1,
            node: Some(node),
        }),
        entries: RefCell::default(),
        fail_next: Cell::default(),
        is_applied_anyway: Cell::default(),
        intruder: RefCell::default(),
        entry_size_max: Cell::new(usize::MAX),
        barriers: Cell::new(0),
        is_isolated: Cell::default(),
        delay_next: Cell::default(),
        counters: Arc::default(),
    });
    let quorum = FakeQuorum {
        leadership: fake.leader.subscribe(),
        fake: fake.clone(),
    };
    let (controller, requests) = queues();
    let driver = Driver::new(node, settings, quorum, publisher, requests, doors);
    let driver = driver.counting(fake.counters.clone());
    (controller, fake, tokio::task::spawn_local(driver.run()))
}

/// Registers and unfences a broker.
pub async fn join(controller: &ControllerHandle, registration: RegisterBroker) -> BrokerEpoch {
    let broker = registration.broker;
    let epoch = controller.register_broker(registration).await;
    let epoch = epoch.unwrap().unwrap();
    let to = BrokerState::Unfenced;
    let change = ChangeBroker { broker, epoch, to };
    controller.change_broker(change).await.unwrap().unwrap();
    epoch
}

/// A first registration of a broker with one directory.
pub fn registration(id: u8) -> RegisterBroker {
    RegisterBroker {
        broker: BrokerId::from_wire(i32::from(id)).unwrap(),
        incarnation: Incarnation(Uuid::from_bytes([id; 16])),
        previous_epoch: None,
        endpoints: vec![EndpointRecord {
            listener: "PLAINTEXT".to_owned(),
            host: "localhost".to_owned(),
            port: 9092,
            security_protocol: 0,
        }],
        rack: None,
        directories: vec![DirectoryId::new(Uuid::from_bytes([0x80 | id; 16]))],
        feature: FeatureRange {
            min: FEATURE_MIN,
            max: FEATURE_MAX,
        },
    }
}
