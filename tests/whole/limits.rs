//! One client's mistake does not stop the others (decision 0053).

#[cfg(target_os = "linux")]
mod cold_reads;
mod connections;
mod groups;
mod producers;
mod sessions;
mod steps;
