//! The interface for probes, which check whether a broker's process has died by connecting to its
//! address.
//!
//! Only a refused connection shows that the process is dead. After a timeout, a failed DNS lookup
//! or a successful connection, the controller relies on the session timeout instead.

use ottla_metadata::record::EndpointRecord;

/// Probes the addresses of brokers.
pub trait Prober {
    /// Whether the address refuses connections, which shows that no process is listening there.
    fn is_gone(&self, endpoint: &EndpointRecord) -> impl Future<Output = bool> + Send + 'static;
}
