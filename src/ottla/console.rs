//! The console behind the HTTP listener: its files, and the commands that its pages run (decision
//! 0028).
//!
//! - A page knows nothing that the command line does not: it runs a command from a fixed list and
//!   gets its JSON.
//! - A1: the command's Kafka requests are answered in the user's name, by the handlers that answer
//!   that user's connections.
//! - All commands share one thread, which starts with the first of them. So consoles take one core
//!   at most.

pub(crate) mod commands;
pub(crate) mod files;
mod settings;

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use ottla_quorum::{Carriers, relay};
use ottla_runtime::task;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::LocalSet;

use crate::broker::Broker;
use crate::config::{NodeConfig, Secret};
use crate::monitor::Monitor;
use crate::security::ClientSecurity;

pub use ottla_cli::{Facts, Outcome};
pub use ottla_client::RelayError;

pub use ottla_quorum::relay::{Relay, User};

/// Commands that run, or whose answers are being sent.
const RUNNING_MAX: usize = 16;
const RUN_WITHIN: Duration = Duration::from_secs(15);

/// A command line to be run inside the node.
#[derive(Debug)]
pub(crate) struct Invocation {
    /// Without the program's name.
    pub arguments: Vec<String>,
    /// Its standard input.
    pub input: Vec<u8>,
    /// Its way to the brokers.
    pub relay: Relay,
    /// The outside schema registry that the operator has named. The URL may hold a password.
    pub registry_url: Option<Secret>,
}

/// Runs a command. The command line lies above the node, so it is handed in.
pub(crate) type Runner = fn(Invocation) -> Pin<Box<dyn Future<Output = Outcome>>>;

/// The console of one node.
#[derive(Debug)]
pub(crate) struct Console {
    monitor: Arc<Monitor>,
    /// Connections to other nodes that no command uses now. Each command has its own: answers come
    /// in order, and a slow one would hold up the rest.
    idle: Mutex<Vec<Carriers>>,
    is_broker: bool,
    registry_url: Option<Secret>,
    to_quorum: ClientSecurity,
    runner: OnceLock<Runner>,
    running: Arc<Semaphore>,
    thread: Mutex<Option<mpsc::Sender<Job>>>,
}

type Job = (Runner, Invocation, oneshot::Sender<Outcome>);

impl Console {
    pub(crate) fn new(
        config: &NodeConfig,
        monitor: Arc<Monitor>,
        to_quorum: &ClientSecurity,
    ) -> Self {
        Self {
            monitor,
            idle: Mutex::default(),
            is_broker: config.roles.is_broker,
            registry_url: config.registry.console_url.clone().map(Secret::from),
            to_quorum: to_quorum.clone(),
            runner: OnceLock::new(),
            running: Arc::new(Semaphore::new(RUNNING_MAX)),
            thread: Mutex::default(),
        }
    }

    /// Commands are run from now on.
    pub(crate) fn open(&self, runner: Runner) {
        let _ = self.runner.set(runner);
    }

    /// Runs a command once there is room; dropping the future ends it. The room stays taken while
    /// the permit is held.
    ///
    /// # Errors
    /// Why the node runs no commands now.
    pub(crate) async fn run(
        &self,
        user: User,
        arguments: Vec<String>,
        input: Vec<u8>,
    ) -> Result<(Outcome, OwnedSemaphorePermit), String> {
        // A node without client listeners cannot tell who its users are.
        if !self.is_broker {
            return Err("this node is only a controller: open the console of a broker".to_owned());
        }
        let (runner, broker) = self.runner.get().zip(self.monitor.serving_broker()).ok_or(
            "this node is still starting; its log and /startupz show what it is waiting for",
        )?;
        let stopping = || "this node is shutting down".to_owned();
        let permit = self
            .running
            .clone()
            .acquire_owned()
            .await
            .map_err(|_| stopping())?;
        let idle = || self.idle.lock();
        let carriers = idle().pop();
        let carriers = carriers.unwrap_or_else(|| self.new_carriers());
        let invocation = Invocation {
            arguments,
            input,
            relay: relay::for_user(broker.clone(), carriers.clone(), user),
            registry_url: self.registry_url.clone(),
        };
        let (answer, answered) = oneshot::channel();
        let thread = self
            .thread()
            .map_err(|error| format!("cannot start a thread: {error}"))?;
        thread
            .send((*runner, invocation, answer))
            .await
            .map_err(|_| stopping())?;
        match tokio::time::timeout(RUN_WITHIN, answered).await {
            Ok(outcome) => {
                idle().push(carriers);
                Ok((outcome.map_err(|_| stopping())?, permit))
            }
            Err(_) => Err(format!(
                "the command timed out after {} s; it may still have taken effect, so check before you repeat it",
                RUN_WITHIN.as_secs()
            )),
        }
    }

    /// Connections to the other nodes that nobody else uses. Each opens with its first request.
    pub(crate) fn new_carriers(&self) -> Carriers {
        Carriers::new(self.monitor.roster(), &self.to_quorum)
    }

    pub(crate) const fn has_outside_registry(&self) -> bool {
        self.registry_url.is_some()
    }

    /// Whether this node serves clients and knows no such topic.
    pub(crate) fn lacks_topic(&self, name: &str) -> bool {
        self.monitor
            .serving_broker()
            .is_some_and(|it| it.metadata.load().topics().by_name(name).is_none())
    }

    /// `None` until the node serves clients.
    pub(crate) fn serving_broker(&self) -> Option<&Broker> {
        self.monitor.serving_broker().map(|it| &**it)
    }

    /// `None` until the node serves clients.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        let broker = self.monitor.serving_broker()?;
        Some(broker.cluster_id(&broker.metadata.image()).to_owned())
    }

    fn thread(&self) -> std::io::Result<mpsc::Sender<Job>> {
        let mut thread = self.thread.lock();
        if let Some(jobs) = &*thread {
            return Ok(jobs.clone());
        }
        let (sender, jobs) = mpsc::channel(RUNNING_MAX);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        std::thread::Builder::new()
            .name("console".to_owned())
            .spawn(move || LocalSet::new().block_on(&runtime, run_all(jobs)))?;
        Ok(thread.insert(sender).clone())
    }
}

async fn run_all(mut jobs: mpsc::Receiver<Job>) {
    while let Some((runner, invocation, mut answer)) = jobs.recv().await {
        task::spawn_local(async move {
            let outcome = tokio::select! {
                outcome = runner(invocation) => outcome,
                () = answer.closed() => return,
            };
            let _ = answer.send(outcome);
        });
    }
}
