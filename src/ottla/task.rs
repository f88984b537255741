//! Starts tasks without compiling Tokio's task code again for each of them.
//!
//! Tokio's own functions are generic over the future, and each use adds about 9 KB of code. These box the future first, which costs
//! one allocation.

use futures_util::FutureExt as _;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Starts a task on the current runtime.
pub(crate) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(work.boxed())
}

/// Starts a task on `runtime`.
pub(crate) fn spawn_on(runtime: &Handle, work: impl Future<Output = ()> + Send + 'static) {
    runtime.spawn(work.boxed());
}

/// Starts a task in the current `LocalSet`.
pub(crate) fn spawn_local(work: impl Future<Output = ()> + 'static) {
    tokio::task::spawn_local(work.boxed_local());
}
