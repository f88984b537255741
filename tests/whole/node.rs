//! Whole nodes: real processes, real sockets, real files. One module a promise.

mod bad_input;
mod compaction;
mod counters;
mod durability;
mod fail_stop;
mod first_day;
mod foreign_directories;
mod host;
mod http_listener;
mod monitoring;
mod names;
mod power;
pub(crate) mod refused_starts;
mod replaced_disk;
mod settings;
mod single;
mod slow_disk;
mod systemd;
mod unmounted;
