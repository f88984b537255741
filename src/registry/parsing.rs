//! Everything that needs a parsed schema. It can take seconds, so none of it runs on the registry's
//! thread.
//!
//! A decision only reads the `notes` of its call. If a finding is missing there, the decision
//! leaves a question, and its result is discarded. Another thread answers the open questions as
//! `work`, and the call is then decided again on the current state.
//!
//! A finding is a fact about texts, so no change of the state can make it wrong. If the state has
//! changed, the decision asks about other texts.

mod cache;
mod notes;
mod parsed;
mod source;
mod work;

pub(crate) use cache::Cache;
pub(crate) use notes::{Notes, Pair};
pub(crate) use parsed::{Checksums, Conflicts, Description, Direction, Likeness, Spelling};
pub(crate) use source::Source;
pub use work::Work;
