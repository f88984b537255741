//! Thread pools that parse and compare schemas, so that this work does not block the schema
//! registry's own thread.
//!
//! Two measures limit how much a slow request delays the others: small and large schemas have
//! separate pools, and the requests in one pool take turns.

use std::time::Duration;

use ottla_net::peers::ALONE_MAX;
use ottla_platform::memory::usable_bytes;
use ottla_registry::{Code, Refusal, Work};
use ottla_telemetry::clock;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use crate::threads::thread_pool::ThreadPool;

/// The threads for small schemas parse or compare at most this many bytes of schema text in one
/// step, which takes tens of milliseconds. Larger steps go to the threads for large schemas.
const SMALL_SCHEMA_BYTES_MAX: usize = 32 << 10;
const THREADS_PER_POOL: usize = 2;
/// Parsing a schema of the largest size can take 100 MiB.
const MEMORY_PER_LARGE_SCHEMA_THREAD: usize = 512 << 20;
/// A parsed schema takes up to 60 times as much memory as its text, so the cache takes about an
/// eighth of the memory at most.
const MEMORY_PER_CACHED_BYTE: usize = 512;
const LARGE_SCHEMA_THREAD_NICENESS: i32 = 5;
const SMALL_SCHEMA_CALLS_MAX: usize = 1024;
/// The maximum number of pending registry calls with large schemas. A broker forwards each such
/// call over a separate connection, and opens at most `ALONE_MAX` of these connections to the
/// registry. This limit leaves half of them for other calls.
const LARGE_SCHEMA_CALLS_MAX: usize = ALONE_MAX / 2;
/// Once a registry call has run this long on a parser thread, it finishes its current `Work::step`
/// and goes to the back of the queue.
const TURN_DURATION: Duration = Duration::from_millis(10);

/// The thread pools for parsing small and large schemas. Threads start on demand, and exit after
/// being idle for a while.
#[derive(Debug)]
pub(super) struct ParserPools {
    small: ParserPool,
    large: ParserPool,
    cached_bytes_max: usize,
}

#[derive(Debug)]
struct ParserPool {
    threads: ThreadPool,
    slots: Semaphore,
    step_bytes_max: usize,
}

/// Why a call's turn on a parser thread has ended.
enum TurnOutcome {
    Done,
    TimeUp(Work),
    TooLarge(Work),
}

impl Default for ParserPools {
    fn default() -> Self {
        let memory = usize::try_from(usable_bytes()).unwrap_or(usize::MAX);
        Self {
            cached_bytes_max: memory / MEMORY_PER_CACHED_BYTE,
            small: ParserPool {
                threads: ThreadPool::new("small-schemas", THREADS_PER_POOL, 0),
                slots: Semaphore::new(SMALL_SCHEMA_CALLS_MAX),
                step_bytes_max: SMALL_SCHEMA_BYTES_MAX,
            },
            large: ParserPool {
                threads: ThreadPool::new(
                    "large-schemas",
                    (memory / MEMORY_PER_LARGE_SCHEMA_THREAD).clamp(1, THREADS_PER_POOL),
                    LARGE_SCHEMA_THREAD_NICENESS,
                ),
                slots: Semaphore::new(LARGE_SCHEMA_CALLS_MAX),
                step_bytes_max: usize::MAX,
            },
        }
    }
}

impl ParserPools {
    /// Runs `work` to completion. It starts in the thread pool for small schemas, and moves to the
    /// pool for large schemas if necessary.
    ///
    /// # Errors
    /// Too many calls are waiting for a pool.
    pub(super) async fn run_to_completion(&self, work: Work) -> Result<(), Refusal> {
        work.limit_cache(self.cached_bytes_max);
        if let Some(rest) = self.small.run_in_turns(work).await? {
            self.large.run_in_turns(rest).await?;
        }
        Ok(())
    }
}

impl ParserPool {
    /// Runs `work` on this pool's threads, and returns `None` when it is done. If a step of the
    /// work has more input than this pool accepts (`step_bytes_max`), stops before that step and
    /// returns the remaining work.
    async fn run_in_turns(&self, mut work: Work) -> Result<Option<Work>, Refusal> {
        let _slot = self.reserve_slot()?;
        loop {
            match self.run_turn_on_pool(work).await {
                TurnOutcome::Done => return Ok(None),
                TurnOutcome::TimeUp(rest) => work = rest,
                TurnOutcome::TooLarge(rest) => return Ok(Some(rest)),
            }
        }
    }

    fn reserve_slot(&self) -> Result<SemaphorePermit<'_>, Refusal> {
        self.slots.try_acquire().map_err(|_| {
            Code::Unavailable.because(
                "Too many calls are waiting for the registry to parse or compare their schemas: try again.",
            )
        })
    }

    async fn run_turn_on_pool(&self, work: Work) -> TurnOutcome {
        let (answer, answered) = oneshot::channel();
        let step_bytes_max = self.step_bytes_max;
        self.threads.push(Box::new(move || {
            if !answer.is_closed() {
                let _ = answer.send(run_turn(work, step_bytes_max));
            }
        }));
        match answered.await {
            Ok(ended) => ended,
            Err(_) => unreachable!("a panic ends the process"),
        }
    }
}

fn run_turn(mut work: Work, step_bytes_max: usize) -> TurnOutcome {
    let until = clock::uptime() + TURN_DURATION;
    while let Some(bytes) = work.next_bytes() {
        if bytes > step_bytes_max {
            return TurnOutcome::TooLarge(work);
        }
        work.step();
        if clock::uptime() >= until {
            return TurnOutcome::TimeUp(work);
        }
    }
    TurnOutcome::Done
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::mpsc::sync_channel;

    use ottla_registry::{Call, Reply, Request};

    use super::*;

    /// Returns a job that parses a schema of slightly more than `bytes` bytes.
    fn work_to_parse_schema_of_size(bytes: usize) -> Work {
        let body = format!(r#"{{"schema": "\"int\"{}"}}"#, " ".repeat(bytes));
        let call = Call::parse("POST", "/subjects/s/versions", body.as_bytes()).unwrap();
        let request = Request {
            call: Arc::new(call.deferring_work()),
            sees: Box::new(|_| true),
        };
        request.answer_without_topic(None);
        request.call.take_work().unwrap()
    }

    #[tokio::test]
    async fn large_schemas_wait_in_a_bounded_queue_and_delay_no_small_one() {
        let parsers = ParserPools::default();
        let mut releases = Vec::new();
        for _ in 0..THREADS_PER_POOL {
            let (release, released) = sync_channel::<()>(0);
            releases.push(release);
            parsers.large.threads.push(Box::new(move || {
                let _ = released.recv();
            }));
        }
        let _taken: Vec<_> = (1..LARGE_SCHEMA_CALLS_MAX)
            .map(|_| parsers.large.reserve_slot().unwrap())
            .collect();
        let mut last =
            pin!(parsers.run_to_completion(work_to_parse_schema_of_size(SMALL_SCHEMA_BYTES_MAX)));
        let is_full = async {
            while parsers.large.slots.available_permits() > 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            _ = &mut last => panic!("a large schema was parsed on a thread for small ones"),
            () = is_full => {}
        }
        let refusal = parsers
            .run_to_completion(work_to_parse_schema_of_size(SMALL_SCHEMA_BYTES_MAX))
            .await
            .unwrap_err();
        assert_eq!(Reply::from(refusal).status, 503);
        assert_eq!(
            parsers
                .run_to_completion(work_to_parse_schema_of_size(0))
                .await,
            Ok(())
        );
        drop(releases);
        assert_eq!(last.await, Ok(()));
    }
}
