//! Runs a node's log cleaner, and restarts it when its settings change.

use std::io;
use std::sync::Arc;

use ottla_platform::memory::usable_bytes;
use ottla_platform::sync::Mutex;
use ottla_storage::compact::{CleanerCounters, LogCleaner};

use crate::broker::Broker;
use crate::clock;
use crate::config::LiveConfig;

/// Unless the operator has set the size of the cleaner's key map, the map is capped at the usable
/// memory divided by this number.
const MEMORY_TO_KEY_MAP_RATIO: u64 = 8;

#[derive(Debug)]
pub(super) struct Cleaner {
    broker: Arc<Broker>,
    counters: Arc<CleanerCounters>,
    state: Mutex<CleanerState>,
}

#[derive(Debug, Default)]
struct CleanerState {
    running: Option<LogCleaner>,
    /// Set at shutdown, so that the cleaner is not restarted.
    is_shut_down: bool,
}

impl Cleaner {
    /// Starts the cleaner with the initial settings.
    pub(super) fn start(
        broker: &Arc<Broker>,
        live: &LiveConfig,
        counters: &Arc<CleanerCounters>,
    ) -> io::Result<Arc<Self>> {
        let cleaner = Self {
            broker: broker.clone(),
            counters: counters.clone(),
            state: Mutex::default(),
        };
        cleaner.restart(live)?;
        Ok(Arc::new(cleaner))
    }

    /// Stops the running cleaner, which aborts any compaction in progress. Then starts a new
    /// cleaner with the settings in `live`, unless they disable it or `stop` has been called.
    ///
    /// This blocks until the old cleaner threads have stopped, so do not call it on a thread that
    /// serves requests.
    pub(super) fn restart(&self, live: &LiveConfig) -> io::Result<()> {
        let mut state = self.state.lock();
        if let Some(running) = state.running.take() {
            running.stop();
        }
        if state.is_shut_down {
            return Ok(());
        }
        let Some(mut config) = live.cleaner.clone() else {
            return Ok(());
        };
        if !live.is_cleaner_memory_given {
            config.map_bytes = config
                .map_bytes
                .min(usable_bytes() / MEMORY_TO_KEY_MAP_RATIO);
        }
        let dirs = self.broker.replicas.directories().to_vec();
        let clock = Arc::new(clock::SystemClock);
        state.running = Some(LogCleaner::start(
            dirs,
            clock,
            config,
            self.counters.clone(),
        )?);
        Ok(())
    }

    pub(super) fn stop(&self) {
        let mut state = self.state.lock();
        state.is_shut_down = true;
        if let Some(running) = state.running.take() {
            running.stop();
        }
    }
}
