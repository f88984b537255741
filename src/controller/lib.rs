//! The controller, which runs on the quorum's leader and turns commands into metadata records.
//!
//! - [`decide`] is pure. It takes a metadata image, a command and a random number generator, and
//!   returns records and an outcome.
//! - [`driver`] runs `decide` on a group of commands, and proposes their records to the quorum, one
//!   group at a time. Each Raft entry carries the version of the image on which it is based, so an
//!   entry based on outdated metadata is rejected. The driver returns an outcome only after the
//!   records were applied. If the leadership ends first, it returns a retriable "outcome unknown"
//!   error.
//! - [`machine`] applies the entries on every node in log order, and publishes the image.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod command;
pub mod decide;
pub mod driver;
mod follow_ups;
pub mod handle;
mod inquiry;
pub mod machine;
mod outlook;
mod probe;
mod sessions;
pub mod stalls;
pub mod survey;
pub mod survival;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use command::{Command, Outcome};
pub use decide::Settings;
pub use decide::recovery::{ACTIVE_BROKER_REPORT_TIMEOUT, OFFLINE_BROKER_REPORT_TIMEOUT};
pub use driver::{Driver, Quorum, QuorumError, QuorumView, RaftQuorum};
pub use handle::{ControllerError, ControllerHandle, queues};
pub use inquiry::{Inquiry, PartitionKey};
pub use machine::MetadataMachine;
pub use outlook::balancing_problems;
pub use probe::Prober;
pub use sessions::Sessions;
