//! The network layer: listeners, the threads (*data cores*) that serve their connections, and
//! connections to other nodes.
//!
//! A listener assigns each accepted connection to a data core. This crate handles framing, ordering
//! and authentication, and passes each request to a `Service`, which interprets it.
//!
//! - A connection stays on its thread, which both reads its requests and writes its responses.
//! - There are limits on the number of connections, on the number and size of requests in flight,
//!   and on the buffers in one write call.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod admit;
mod bucket;
mod buffer;
mod by_ip;
pub mod connection;
mod core;
mod descriptors;
pub mod dial;
mod file_buffer;
pub mod hosts;
mod listener;
mod low_water;
mod output;
mod pace;
pub mod peer;
pub mod peers;
pub mod reply;
mod sendfile;
mod session;
mod stopwatch;
pub mod strangers;
mod stream;
mod tls;

pub use bucket::Bucket;
pub use by_ip::{ConnectionQuota, ConnectionRules};
pub use connection::ConnectionLimits;
pub use core::CoreStart;
pub use descriptors::{Descriptors, Process};
pub use listener::{
    ConnectionCounts, Guard, Listener, ListenerConfig, Server, SocketOptions, StartError,
};
