//! Sockets: one listener that deals connections to cores, and the cores that serve them.
//!
//! - A connection stays on the core that it was dealt to; nothing on its path wakes another thread.
//! - Everything that waits is bounded: connections, requests and bytes in flight, pieces of a write.
//! - What a request means is the `Service`'s business; this module knows frames and order, and who sent them.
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
mod last_read;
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
