//! Sets up the node's budget of file descriptors from the process's limits and its listeners.

use std::sync::Arc;

use ottla_platform::memory::usable_bytes;
use rustix::process::{Resource, getrlimit};

use super::data_plane::data_core_count;
use crate::config::NodeConfig;
use crate::net::{Descriptors, Listener, Process};
use crate::telemetry::holdings::Holdings;

/// Creates the node's budget of file descriptors from `RLIMIT_NOFILE`, and makes the given
/// listeners count their connections against it.
pub(super) fn create_budget(
    config: &NodeConfig,
    for_clients: &mut [Listener],
    for_quorum: Option<&mut Listener>,
    holdings: Arc<Holdings>,
) -> Arc<Descriptors> {
    let limit = getrlimit(Resource::Nofile).current;
    let limit = limit.and_then(|limit| u32::try_from(limit).ok());
    // The quorum listener, if there is one, has a single thread. So it adds 1 to both `cores` and
    // `listeners`.
    let of_quorum = usize::from(for_quorum.is_some());
    let process = Process {
        open_files_max: limit.unwrap_or(u32::MAX) as usize,
        memory_bytes: usize::try_from(usable_bytes()).unwrap_or(usize::MAX),
        cores: for_clients.len() * data_core_count(&config.network) + of_quorum,
        listeners: for_clients.len() + of_quorum,
        http_listeners: config.http.iter().chain(&config.registry.listener).count(),
    };
    let descriptors = Descriptors::new(process, holdings);
    for listener in for_clients.iter_mut().chain(for_quorum) {
        listener.set_descriptors(descriptors.clone());
    }
    descriptors
}
