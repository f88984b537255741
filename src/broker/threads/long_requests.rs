//! A pool of threads for expensive requests, such as those that name thousands of partitions or
//! list all topics.
//!
//! A data core (a thread that serves connections) would delay all of its connections while it
//! handled such a request. Like a data core, each thread of the pool is asynchronous: while one
//! request waits, the thread handles other requests.
//!
//! While a request is in the pool, later requests on its connection wait. A schema registry call
//! (`CallRegistry`) does not make them wait.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_controller::ControllerError;
use ottla_platform::sync::Mutex;
use ottla_wire::api::ApiKey;
use tokio::sync::{mpsc, oneshot};
use tokio::task::LocalSet;

use super::core::Core;
use crate::Broker;
use crate::reply::{CloseReason, Holding, Reply, Response};
use crate::request::context::{Body, ConnectionContext, Context};

/// The name of this module's logger. Operators' settings refer to it, so it keeps the module's
/// former path.
const LOG_TARGET: &str = "ottla_broker::aside";

const THREAD_COUNT_MAX: usize = 4;
/// The most requests that can be queued for one thread.
const QUEUED_JOBS_MAX: usize = 128;

type RequestHandler = fn(Context, Body) -> Reply;

/// Work to run on a thread of the pool. The closure receives the thread's local state (`Core`).
type Job = Box<dyn FnOnce(Rc<Core>) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// The thread pool for expensive requests. The threads start on demand, and exit when the pool is
/// dropped.
#[derive(Debug, Default)]
pub(crate) struct LongRequestPool {
    threads: Mutex<Vec<PoolThread>>,
}

#[derive(Clone, Debug)]
struct PoolThread {
    jobs: mpsc::Sender<Job>,
    /// The number of jobs that are queued or running on this thread.
    count: Arc<AtomicUsize>,
}

/// A request, with the values from which another thread rebuilds its `Context`.
#[derive(Debug)]
struct OffloadedRequest {
    handle: RequestHandler,
    broker: Arc<Broker>,
    connection: ConnectionContext,
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    client_id: Option<Box<str>>,
    forward_error: Option<ControllerError>,
    holding: Option<Holding>,
    body: Body,
    answer: oneshot::Sender<FinalReply>,
}

/// A completed `Reply`, in a form that can be sent between threads.
#[derive(Debug)]
enum FinalReply {
    Ready(Response),
    Silent,
    Close(CloseReason),
}

impl LongRequestPool {
    /// Calls `handle` for the request on a thread of the pool, or on the current thread if starting
    /// a thread fails.
    pub(crate) async fn handle_request(cx: Context, body: Body, handle: RequestHandler) -> Reply {
        let (answer, answered) = oneshot::channel();
        let request = OffloadedRequest {
            handle,
            broker: cx.broker.clone(),
            connection: ConnectionContext::clone(&cx.connection),
            api: cx.api,
            version: cx.version,
            correlation_id: cx.correlation_id,
            client_id: cx.client_id.as_deref().map(Box::from),
            forward_error: cx.forward_error,
            holding: cx.holding.clone(),
            body,
            answer,
        };
        match cx.broker.long_requests.pick_or_start_thread() {
            Ok(thread) => {
                thread
                    .submit_job(Box::new(|core| Box::pin(request.handle_and_reply(core))))
                    .await;
            }
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, %error, "could not start a thread for long requests");
                return handle(cx, request.body).settled().await;
            }
        }
        match answered.await {
            Ok(FinalReply::Ready(response)) => Reply::Ready(response),
            Ok(FinalReply::Silent) => Reply::Silent,
            Ok(FinalReply::Close(reason)) => Reply::Close(reason),
            Err(_) => unreachable!("whoever panics ends the process"),
        }
    }

    /// Runs `work` on a thread of the pool. Dropping the returned future cancels `work`. Returns
    /// `None` if starting a thread fails.
    pub(crate) async fn run_job<T: Send + 'static, F: Future<Output = T> + 'static>(
        &self,
        work: impl FnOnce(Rc<Core>) -> F + Send + 'static,
    ) -> Option<T> {
        let (mut answer, answered) = oneshot::channel();
        let job = move |core| async move {
            let done = tokio::select! {
                done = work(core) => done,
                () = answer.closed() => return,
            };
            let _ = answer.send(done);
        };
        self.pick_or_start_thread()
            .ok()?
            .submit_job(Box::new(|core| Box::pin(job(core))))
            .await;
        answered.await.ok()
    }

    /// Returns the thread with the fewest jobs. If no thread is idle and the pool is not full,
    /// starts and returns a new thread.
    fn pick_or_start_thread(&self) -> std::io::Result<PoolThread> {
        let mut threads = self.threads.lock();
        let count = |thread: &&PoolThread| thread.count.load(Ordering::Acquire);
        let idlest = threads.iter().min_by_key(count).cloned();
        match idlest {
            Some(thread) if count(&&thread) == 0 || threads.len() >= THREAD_COUNT_MAX => Ok(thread),
            _ => {
                let thread = PoolThread::start()?;
                threads.push(thread.clone());
                Ok(thread)
            }
        }
    }
}

impl PoolThread {
    async fn submit_job(&self, job: Job) {
        // This cannot fail, because the thread exits only after the last sender is dropped.
        if let Ok(room) = self.jobs.reserve().await {
            self.count.fetch_add(1, Ordering::AcqRel);
            room.send(job);
        }
    }

    fn start() -> std::io::Result<Self> {
        let (jobs, receiver) = mpsc::channel(QUEUED_JOBS_MAX);
        let count = Arc::<AtomicUsize>::default();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let answered = count.clone();
        let thread = std::thread::Builder::new().name("long-requests".to_owned());
        thread.spawn(move || {
            LocalSet::new().block_on(&runtime, run_jobs(receiver, answered));
        })?;
        Ok(Self { jobs, count })
    }
}

async fn run_jobs(mut jobs: mpsc::Receiver<Job>, count: Arc<AtomicUsize>) {
    let core = Core::start();
    while let Some(job) = jobs.recv().await {
        let core = core.clone();
        let count = count.clone();
        tokio::task::spawn_local(async move {
            job(core).await;
            count.fetch_sub(1, Ordering::AcqRel);
        });
    }
}

impl OffloadedRequest {
    async fn handle_and_reply(self, core: Rc<Core>) {
        let cx = Context {
            broker: self.broker,
            core,
            connection: Rc::new(self.connection),
            api: self.api,
            version: self.version,
            correlation_id: self.correlation_id,
            client_id: self.client_id.map(Rc::from),
            forward_error: self.forward_error,
            holding: self.holding,
        };
        let mut answer = self.answer;
        let reply = tokio::select! {
            reply = (self.handle)(cx, self.body).settled() => reply,
            // The client's connection has closed.
            () = answer.closed() => return,
        };
        let _ = answer.send(match reply {
            Reply::Ready(response) => FinalReply::Ready(response),
            Reply::Close(reason) => FinalReply::Close(reason),
            Reply::Silent | Reply::Waiting(_) | Reply::Held(_) => FinalReply::Silent,
        });
    }
}
