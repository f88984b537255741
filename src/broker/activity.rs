//! Gives request handlers the traffic rates and consumer lag. This is a trait because the crate
//! that measures them depends on this crate.

use std::pin::Pin;
use std::sync::Arc;

use ottla_telemetry::activity::{ClientRow, GroupRow, LagRow, LogRow};
use ottla_telemetry::history::{Entry, Query};
use ottla_telemetry::problems::Problem;

/// A future that yields a sample of statistics, with one row per partition, client or group. Calls
/// within a second may share a sample.
pub type Sampled<T> = Pin<Box<dyn Future<Output = Arc<Vec<T>>>>>;

/// The statistics of one group, with one `LagRow` per partition. The caller must compute the
/// `GroupRow` fields `lag` and `worst` from the topics that the client is authorized to see.
pub type GroupSample = (GroupRow, Vec<LagRow>);

/// Provides the traffic rates and the consumer lag that one node measures.
pub trait Activity: Send + Sync {
    /// Returns the statistics of the partitions that this broker leads, ordered by topic.
    fn partitions(self: Arc<Self>) -> Sampled<LogRow>;
    /// Returns the statistics of the clients that are connected to this broker.
    fn clients(self: Arc<Self>) -> Sampled<ClientRow>;
    /// Returns the statistics of the groups that this broker coordinates.
    fn groups(self: Arc<Self>) -> Sampled<GroupSample>;

    /// How many of the `__consumer_offsets` partitions that this broker leads did not report their
    /// groups for the latest sample.
    fn silent_coordinators(&self) -> usize {
        0
    }

    /// How many groups the latest sample left out, because there were too many groups or the
    /// sampling ran out of time.
    fn omitted_groups(&self) -> usize {
        0
    }

    /// Returns a problem to report if the latest samples of consumer lag were incomplete.
    fn lag_problem(&self) -> Option<Problem> {
        None
    }

    /// Returns the recent statistics that this broker has recorded and that match `_query`.
    /// `_sees_lag(group, topic)` tells whether the client is authorized to see that group's lag in
    /// that topic.
    fn history(&self, _query: &Query, _sees_lag: &dyn Fn(&str, &str) -> bool) -> Vec<Entry> {
        Vec::new()
    }
}
