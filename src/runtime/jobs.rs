//! Runs a node's background jobs, each on a thread of its own. The runner stops them, and reports
//! their failures as problems.
//!
//! A job runs until it is stopped, so one that returns has failed. A panic still ends the process
//! (decision 0021).

use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use ottla_storage::pace::Backoff;
use ottla_telemetry::problems::{Code, Problem, Problems, Reporter};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::LocalSet;

const START_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

type Work = Box<dyn FnOnce() -> LocalBoxFuture<'static, ()> + Send>;

/// What a job's runtime must offer. Sockets cost file descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    Timers,
    Sockets,
}

/// Jobs that stop together. Dropping the runner stops them without waiting.
#[derive(Debug)]
pub struct Runner {
    problems: Problems,
    stops: Vec<oneshot::Sender<()>>,
    threads: Vec<(&'static str, JoinHandle<()>)>,
}

impl Runner {
    pub fn new(problems: &Problems) -> Self {
        Self {
            problems: problems.clone(),
            stops: Vec::new(),
            threads: Vec::new(),
        }
    }

    /// Starts a job inside a `LocalSet`, and returns its runtime.
    ///
    /// # Errors
    /// Fails if the operating system cannot create the thread or its runtime.
    pub fn start(
        &mut self,
        name: &'static str,
        needs: Needs,
        work: impl AsyncFnOnce() + Send + 'static,
    ) -> io::Result<Handle> {
        let (runtime, work_sender) = self.start_thread(name, needs)?;
        drop(work_sender.send(boxed(work)));
        Ok(runtime)
    }

    /// Runs a job until the future is dropped. This is for a node that already serves, and so must
    /// outlast a lack of threads.
    pub async fn run(
        mut self,
        name: &'static str,
        needs: Needs,
        work: impl AsyncFnOnce() + Send + 'static,
    ) {
        let reporter = self.problems.reporter();
        let (_, work_sender) =
            until_started(reporter, name, async || self.start_thread(name, needs)).await;
        drop(work_sender.send(boxed(work)));
        std::future::pending::<()>().await;
    }

    /// Stops all jobs, and waits for their threads.
    pub fn stop(self) {
        drop(self.stops);
        for (name, thread) in self.threads {
            if thread.join().is_err() {
                tracing::error!(target: "ottla::jobs", name, "a background job panicked");
            }
        }
    }

    /// The thread gets its work afterwards, so that a failed start does not use the work up.
    fn start_thread(
        &mut self,
        name: &'static str,
        needs: Needs,
    ) -> io::Result<(Handle, oneshot::Sender<Work>)> {
        let mut builder = Builder::new_current_thread();
        if needs == Needs::Sockets {
            builder.enable_io();
        }
        let runtime = builder.enable_time().build()?;
        let handle = runtime.handle().clone();
        let mut reporter = self.problems.reporter();
        let (stop, mut stopped) = oneshot::channel();
        let (work_sender, work_receiver) = oneshot::channel::<Work>();
        let run = move || {
            LocalSet::new().block_on(&runtime, async {
                let Ok(work) = work_receiver.await else { return };
                tokio::select! {
                    biased;
                    _ = &mut stopped => return,
                    () = work() => report(&mut reporter, name, "has ended, and does not run again until the node restarts"),
                }
                let _ = stopped.await;
            });
        };
        let thread = std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(run)?;
        self.stops.push(stop);
        self.threads.push((name, thread));
        Ok((handle, work_sender))
    }
}

/// Repeats the start of a job until it succeeds, and reports the failure meanwhile.
pub async fn until_started<T>(
    mut reporter: Reporter,
    name: &str,
    mut start: impl AsyncFnMut() -> io::Result<T>,
) -> T {
    let mut backoff = START_BACKOFF;
    loop {
        match start().await {
            Ok(started) => return started,
            Err(error) => report(&mut reporter, name, &format!("cannot be started: {error}")),
        }
        tokio::time::sleep(backoff.fail()).await;
    }
}

fn boxed(work: impl AsyncFnOnce() + Send + 'static) -> Work {
    Box::new(|| async move { work().await }.boxed_local())
}

fn report(reporter: &mut Reporter, name: &str, failure: &str) {
    let message = format!("the background job {name} {failure}");
    tracing::error!(target: "ottla::jobs", "{message}");
    reporter.raise(Problem::new(Code::JobFailed, message).affecting("job", [name]));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_job_that_returns_is_reported_and_a_stop_waits_for_the_others() {
        let problems = Problems::default();
        let held = Arc::new(());
        let mut runner = Runner::new(&problems);
        let holder = held.clone();
        let lasting = async move || {
            std::future::pending::<()>().await;
            drop(holder);
        };
        runner.start("lasting", Needs::Timers, lasting).unwrap();
        runner.start("brief", Needs::Timers, async || {}).unwrap();
        let reported = (0..6000).find_map(|_| {
            std::thread::park_timeout(Duration::from_millis(10));
            problems.list(1).problems.pop()
        });
        assert_eq!(reported.unwrap().affects, ["job:brief"]);
        runner.stop();
        assert_eq!(Arc::strong_count(&held), 1);
        assert_eq!(problems.list(1).problems, []);
    }
}
