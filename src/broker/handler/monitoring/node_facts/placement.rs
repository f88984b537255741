//! The facts that plans need and Kafka's requests lack.

use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use ottla_config::agreement;
use ottla_storage::log_dir::LogDir;
use ottla_telemetry::facts::{Directory, Position, Storage};
use ottla_wire::error_code::ErrorCode;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::Broker;
use crate::request::context::Context;

/// A disk that hangs delays the connection's later requests by no more than this.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn positions(broker: &Broker) -> Vec<Position> {
    let image = broker.metadata.image();
    let positions = image.racks().map(|(id, rack)| Position {
        node: id.get(),
        rack: rack.clone(),
        may_vote: image.may_vote(id),
        settings: agreement::replica_settings(&image, id),
        is_undeclared: agreement::lacks_declaration(&image, id),
    });
    positions.collect()
}

pub(super) async fn storage(cx: &Context) -> Result<Storage, ErrorCode> {
    let broker = cx.broker.clone();
    let measured = spawn_blocking(move || {
        let dirs = broker.replicas.directories().iter();
        let working = dirs.filter(|dir| dir.failure().is_none() && broker.replicas.answers(dir));
        Storage {
            directories: working.filter_map(|dir| directory(&broker, dir)).collect(),
            has_stopped_replica: !broker.replicas.broken_invariants().is_empty(),
        }
    });
    match timeout(DISK_TIMEOUT, measured).await {
        Ok(Ok(storage)) => Ok(storage),
        _ => Err(ErrorCode::RequestTimedOut),
    }
}

fn directory(broker: &Broker, dir: &LogDir) -> Option<(String, Directory)> {
    let path = std::path::absolute(dir.path()).ok()?;
    let directory = Directory {
        file_system: std::fs::metadata(&path).ok()?.dev(),
        capacity_bytes: dir.usable_space().ok()?.total,
        stray_bytes: broker.stray_sizes.of(dir).iter().sum(),
    };
    Some((path.display().to_string(), directory))
}
