//! What the broker needs of the monitor to tell clients what is going on.

use std::pin::Pin;
use std::sync::Arc;

use ottla_telemetry::activity::{ClientRow, GroupRow, LagRow, LogRow};
use ottla_telemetry::problems::Problem;

/// Rows on their way. They are shared by all who ask within a second.
pub type Sampled<T> = Pin<Box<dyn Future<Output = Arc<Vec<T>>>>>;

/// A group with the rows of its partitions. `lag` and `worst` are left for who knows which topics the caller may see.
pub type GroupSample = (GroupRow, Vec<LagRow>);

/// The rates and the lag of one node.
pub trait Activity: Send + Sync {
    /// The partitions that this broker leads, by topic.
    fn partitions(self: Arc<Self>) -> Sampled<LogRow>;
    /// The clients that are connected to it.
    fn clients(self: Arc<Self>) -> Sampled<ClientRow>;
    /// The groups that it coordinates.
    fn groups(self: Arc<Self>) -> Sampled<GroupSample>;

    /// How many partitions of the offsets topic were missing from the latest sample of groups, although this broker leads them.
    fn silent_coordinators(&self) -> usize {
        0
    }

    /// How many groups were missing from the latest sample, because there were too many or time ran out.
    fn omitted_groups(&self) -> usize {
        0
    }

    /// The problem, if the latest samples of lag were incomplete.
    fn lag_problem(&self) -> Option<Problem> {
        None
    }
}
