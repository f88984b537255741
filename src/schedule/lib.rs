//! Decides when the records of a *schedule topic* are copied to its target (decision 0066). Pure:
//! it uses no I/O and no clock.
//!
//! - [`Settings`] say which records a schedule topic accepts, and when each is due.
//! - [`Leader`] is the state machine of one partition on its leader.
//! - [`Progress`] is all that it stores.
//! - [`RecordCopy`] is what the target gets.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod copy;
mod index;
mod leader;
mod progress;
mod settings;
mod time;

pub use copy::{ORIGIN_HEADER, RecordCopy, TargetLimits};
pub use index::{KeyHash, KeyHasher, Turn};
pub use leader::{Effect, Entry, Event, Leader, LogEnds, Now, Obstacle, Stored, Wake};
pub use progress::{Progress, UnreadableProgress};
pub use settings::{FixedSetting, Refusal, Settings, Written};
pub use time::{DELIVER_AT_HEADER, TimeError};
