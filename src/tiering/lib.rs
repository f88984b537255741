//! Runs tiered storage and backups on a broker (decisions 0039 and 0040).
//!
//! - Everything here runs on one thread, which starts when the node has a store or gets a request
//!   about one. Only the requests that need the store wait for that thread.
//! - Each broker uploads the partitions that it leads (`rounds`), and downloads the chunks that its
//!   readers need (`downloads`). One broker also directs backups and sweeps (`scheduler`).
//! - `judge` makes the decisions, and does no I/O.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod agreement;
mod backup;
mod connection;
mod cut;
mod damage;
mod donor;
mod downloads;
mod identity;
mod judge;
mod losses;
mod mirrored;
mod partition;
mod prefix;
mod problems;
mod restore;
mod rounds;
mod scheduler;
mod status;
mod steps;
mod sweeps;
mod transfers;
mod unreadable;
mod verification;

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use ottla_broker::Broker;
use ottla_broker::remote::{Answer, Call};
use ottla_client::RETRY_BACKOFF;
use ottla_client::remote::RemoteStatus;
use ottla_metadata::remote::{LogChange, RemoteChange};
use ottla_metadata::{ImageVersion, MetadataImage};
use ottla_quorum::{AddressRoster, Carriers, relay};
use ottla_remote::{Error, Quorum, Result, Traffic, async_trait};
use ottla_runtime::task;
use ottla_telemetry::problems::Reporter;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::update_remote::UpdateRemoteRequest;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

pub use self::connection::{CHECKED, check_new_url};
pub use ottla_remote::Error as StoreError;

const CALLS_MAX: usize = 256;
const REPORT_EVERY: Duration = Duration::from_secs(1);
const CONTROLLER_WITHIN: Duration = Duration::from_secs(15);

/// The service before its thread has started.
pub struct Service {
    broker: Arc<Broker>,
    carriers: Carriers,
    status: Arc<ArcSwapOption<RemoteStatus>>,
    calls: mpsc::Receiver<Call>,
    first_call: Option<Call>,
    reporter: Reporter,
}

/// The state that the tasks of the tiering thread share.
struct Agent {
    broker: Arc<Broker>,
    carriers: Carriers,
    traffic: Rc<Traffic>,
    connection: RefCell<Option<Rc<connection::Connection>>>,
    transfers: transfers::Transfers,
    problems: problems::Problems,
    unreadable: unreadable::Unreadable,
    reporter: RefCell<Reporter>,
    status: Arc<ArcSwapOption<RemoteStatus>>,
    lanes: rounds::Lanes,
    cuts: cut::Cuts,
    scheduler: scheduler::Scheduler,
    identity: identity::Identity,
    losses: losses::Losses,
    lacking_ranges: donor::LackingRanges,
    restores: restore::Restores,
    verifier: verification::Verifier,
}

impl Service {
    /// The service publishes this broker's state in `status`, from which the monitor takes its
    /// metrics.
    pub fn new(
        broker: &Arc<Broker>,
        roster: AddressRoster,
        status: Arc<ArcSwapOption<RemoteStatus>>,
    ) -> Self {
        let (sender, calls) = mpsc::channel(CALLS_MAX);
        broker.remote.calls.get_or_init(|| sender);
        let carriers = Carriers::new(roster, &broker.security.to_quorum);
        let mut reporter = broker.problem_list().reporter();
        reporter.replace(Vec::new(), unchecked(has_store(broker)));
        Self {
            reporter,
            broker: broker.clone(),
            carriers,
            status,
            calls,
            first_call: None,
        }
    }

    /// Returns once the thread has something to do.
    pub async fn needed(&mut self) {
        let mut applied = self.broker.applied.subscribe();
        while self.first_call.is_none() && !has_store(&self.broker) {
            tokio::select! {
                call = self.calls.recv() => self.first_call = call,
                _ = applied.changed() => {}
            }
        }
    }

    /// Runs until the future is dropped. Must be called inside a `LocalSet`.
    ///
    /// The future is boxed, so that its code is compiled in this crate (decision 0030).
    pub fn run(self) -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(self.serve())
    }

    async fn serve(mut self) {
        let agent = Rc::new(Agent {
            broker: self.broker,
            carriers: self.carriers,
            traffic: Rc::default(),
            connection: RefCell::default(),
            transfers: transfers::Transfers::default(),
            problems: problems::Problems::default(),
            unreadable: unreadable::Unreadable::default(),
            reporter: RefCell::new(self.reporter),
            status: self.status,
            lanes: rounds::Lanes::default(),
            cuts: cut::Cuts::default(),
            scheduler: scheduler::Scheduler::default(),
            identity: identity::Identity::default(),
            losses: losses::Losses::default(),
            lacking_ranges: donor::LackingRanges::default(),
            restores: restore::Restores::default(),
            verifier: verification::Verifier::default(),
        });
        task::spawn_local(unreadable::load(agent.clone()).await);
        task::spawn_local(losses::load(agent.clone()).await);
        task::spawn_local(verification::run(agent.clone()));
        task::spawn_local(restore::run(agent.clone()));
        task::spawn_local(connection::keep(agent.clone()));
        task::spawn_local(rounds::run(agent.clone()));
        task::spawn_local(transfers::follow_settings(agent.clone()));
        task::spawn_local(downloads::run(agent.clone()));
        task::spawn_local(scheduler::run(agent.clone()));
        let publisher = agent.clone();
        task::spawn_local(async move {
            loop {
                publisher.cuts.forget_abandoned();
                publisher.publish();
                sleep(REPORT_EVERY).await;
            }
        });
        let mut next = self.first_call;
        loop {
            if let Some(call) = next {
                task::spawn_local(agent.clone().answer(call));
            }
            next = self.calls.recv().await;
        }
    }
}

fn has_store(broker: &Broker) -> bool {
    broker.config.roles.is_broker
        && (broker.config.remote.url.is_some() || broker.metadata.load().remote().store().is_some())
}

fn unchecked(is_checking: bool) -> Vec<String> {
    Vec::from_iter(
        is_checking
            .then(|| "the object store has not been checked for missing objects yet".to_owned()),
    )
}

/// Runs blocking or slow work on another thread. It uses a separate pool, because a `file://` store
/// that hangs occupies all threads of the runtime's pool.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    static POOL: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
        Builder::new_current_thread()
            .thread_name("tiering-files")
            .build()
    });
    let (done, result) = tokio::sync::oneshot::channel();
    let work: Box<dyn FnOnce() + Send> = Box::new(move || drop(done.send(work())));
    POOL.as_ref().map_err(local_error)?.spawn_blocking(work);
    result
        .await
        .map_err(|_| local_error("this node is stopping"))?
}

fn local_error(reason: impl std::fmt::Display) -> Error {
    Error::Local(format!("{reason:#}"))
}

impl Agent {
    fn image(&self) -> Arc<MetadataImage> {
        self.broker.metadata.image()
    }

    /// Updates this broker's metrics and its entries in the list of problems.
    fn publish(&self) {
        let status = has_store(&self.broker).then(|| status::of_broker(self));
        let found = status.iter().flat_map(|it| problems::entries(self, it));
        // If there is neither a connection nor a known problem, the first check of the store is
        // still running.
        let is_connecting = status.is_some()
            && self.broker.config.remote.url.is_some()
            && self.connection().is_err()
            && self.problems.of(problems::Subject::Store).is_none();
        self.reporter.borrow_mut().replace(
            found.collect(),
            unchecked(is_connecting || sweeps::is_check_due(self)),
        );
        self.status.store(status.map(Arc::new));
        self.broker
            .remote
            .lost
            .store(Arc::new(self.unreadable.offsets()));
    }

    /// Asks the controller to record a change, and waits until this node's image includes it.
    async fn record(&self, change: RemoteChange) -> Result<()> {
        let request = UpdateRemoteRequest {
            change: change.encode().into(),
        };
        let mut client = relay::node_client(&self.broker, &self.carriers, CONTROLLER_WITHIN);
        let unanswered = |error| local_error(format!("the controller has not answered: {error}"));
        let deadline = Instant::now() + CONTROLLER_WITHIN;
        loop {
            let answer = Box::pin(client.call_any(&request))
                .await
                .map_err(unanswered)?;
            let response = answer.decode().map_err(unanswered)?;
            match response.error_code {
                ErrorCode::None => {
                    return self.await_version(response.version.cast_unsigned()).await;
                }
                ErrorCode::InvalidUpdateVersion => return Err(Error::Outdated),
                // The change was not made, so it is safe to send it to the next controller.
                ErrorCode::NotController if Instant::now() < deadline => sleep(RETRY_BACKOFF).await,
                code => {
                    let message = response.error_message.as_deref();
                    return Err(local_error(message.unwrap_or_else(|| code.message())));
                }
            }
        }
    }

    async fn await_version(&self, version: u64) -> Result<()> {
        let is_reached = self
            .broker
            .metadata
            .reached(ImageVersion(version), CONTROLLER_WITHIN)
            .await;
        is_reached
            .then_some(())
            .ok_or_else(|| local_error("this broker's metadata are behind the controller's"))
    }

    async fn answer(self: Rc<Self>, call: Call) {
        match call {
            Call::Describe(answer) => send(answer, steps::json(&status::of_cluster(&self).await)),
            Call::Manage(action, answer) => {
                send(answer, scheduler::pass_order(&self, action).await);
            }
            Call::Coordinate(step, answer) => send(answer, steps::take(&self, &step).await),
            Call::StartAt(key, epoch, offset, answer) => send(
                answer,
                self.record(partition::change(
                    key,
                    epoch,
                    LogChange::StartAt(offset.get()),
                ))
                .await,
            ),
            Call::Lend(key, offsets, is_ordered, answer) => {
                send(
                    answer,
                    Box::pin(donor::supply_patch(&self, key, offsets, is_ordered)).await,
                );
            }
            Call::Upload(key, answer) => send(answer, rounds::catch_up(&self, key).await),
            Call::Locate(key, from, answer) => {
                send(answer, downloads::locate(&self, key, from).await);
            }
        }
    }
}

#[async_trait(?Send)]
impl Quorum for Agent {
    fn image(&self) -> Arc<MetadataImage> {
        self.image()
    }

    async fn catch_up(&self) -> Result<()> {
        self.current_image(&*self.connection()?).await.map(drop)
    }

    async fn record(&self, change: RemoteChange) -> Result<()> {
        self.record(change).await
    }
}

fn send<T>(answer: Answer<T>, result: Result<T>) {
    drop(answer.send(result.map_err(|error| error.to_string())));
}
