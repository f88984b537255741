//! The interface through which handlers get rates and consumer lag from the monitor, which lives in the top crate.

use std::pin::Pin;
use std::sync::Arc;

use ottla_telemetry::activity::{ClientRow, GroupRow, LagRow, LogRow};
use ottla_telemetry::history::{Entry, Query};
use ottla_telemetry::problems::Problem;

/// A future that yields the rows of a sample. Callers that ask within the same second share one sample.
pub type Sampled<T> = Pin<Box<dyn Future<Output = Arc<Vec<T>>>>>;

/// A group with the rows of its partitions. The caller fills in `lag` and `worst`, which depend on the topics that the client may see.
pub type GroupSample = (GroupRow, Vec<LagRow>);

/// The rates and the lag of one node.
pub trait Activity: Send + Sync {
    /// The partitions that this broker leads, by topic.
    fn partitions(self: Arc<Self>) -> Sampled<LogRow>;
    /// The clients that are connected to this broker.
    fn clients(self: Arc<Self>) -> Sampled<ClientRow>;
    /// The groups that this broker coordinates.
    fn groups(self: Arc<Self>) -> Sampled<GroupSample>;

    /// How many partitions of the offsets topic were missing from the latest sample of groups, although this broker leads them.
    fn silent_coordinators(&self) -> usize {
        0
    }

    /// How many groups were missing from the latest sample, because there were too many or time ran out.
    fn omitted_groups(&self) -> usize {
        0
    }

    /// Returns a problem to report if the latest samples of consumer lag were incomplete.
    fn lag_problem(&self) -> Option<Problem> {
        None
    }

    /// This broker's part of the recent history. `_sees_lag` tells whether the caller may see a group's lag in a topic.
    fn history(&self, _query: &Query, _sees_lag: &dyn Fn(&str, &str) -> bool) -> Vec<Entry> {
        Vec::new()
    }
}
