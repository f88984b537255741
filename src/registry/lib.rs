//! The schema registry: Confluent's REST API on the topic `_schemas` (decision 0050). The whole
//! crate is pure.
//!
//! - G1: the registry answers only from committed records, so an id is answered only once it is
//!   replicated.
//! - G2: no id is given to a second schema.
//!
//! `call` parses a request, and `decide` answers it from the `state`, together with the `entry`
//! records that must be committed first. `machine` connects these to the coordinators' runtime.
//! `parsing` holds the slow work, which the broker does on other threads.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod annotations;
mod call;
mod content;
mod decide;
mod entry;
mod ids;
mod machine;
mod parsing;
mod reply;
mod state;
#[cfg(test)]
mod tests;

pub use call::{BODY_BYTES_MAX, Call, is_registry_path};
pub use machine::{RegistryMachine, Request, Settings};
pub use parsing::Work;
pub use reply::{Code, Refusal, Reply};
pub use state::{Registry, Summary};
