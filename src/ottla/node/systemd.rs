//! Reports the node's status to systemd (`Type=notify`, `sd_notify(3)`). Without `NOTIFY_SOCKET` it
//! does nothing.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use super::{Ending, StartError};
use crate::clock;
use crate::monitor::Monitor;

const SOCKET_ENV_VAR: &str = "NOTIFY_SOCKET";
/// The exit code that tells systemd not to restart the node. It is `EX_CONFIG` of sysexits.h, and
/// the systemd unit file lists it in `RestartPreventExitStatus`.
const EXIT_CODE_NO_RESTART: u8 = 78;
pub(super) const READY: &str = "READY=1";
pub(super) const STOPPING: &str = "STOPPING=1";
/// After this time, the node sends `READY=1` to systemd even if its startup is not complete.
/// Otherwise a script that starts the nodes one by one would deadlock, because the first node waits
/// for the other nodes.
const REPORT_READY_AFTER: Duration = Duration::from_secs(10);
const STATUS_UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// If the node runs as a systemd service, keeps the status line in `systemctl status` up to date
/// until this value is dropped.
#[derive(Debug)]
pub(super) struct SystemdNotifier {
    _running: SyncSender<()>,
    is_service: bool,
}

impl SystemdNotifier {
    pub(super) fn start(monitor: Arc<Monitor>, owns_process: bool) -> io::Result<Self> {
        let (running, dropped) = sync_channel(0);
        let is_service = owns_process && runs_as_service();
        if is_service {
            std::thread::Builder::new()
                .name("systemd".to_owned())
                .spawn(move || report_status_until_dropped(&monitor, &dropped))?;
        }
        Ok(Self {
            _running: running,
            is_service,
        })
    }

    pub(super) fn notify(&self, state: &str) {
        if self.is_service {
            notify(state);
        }
    }
}

fn runs_as_service() -> bool {
    std::env::var_os(SOCKET_ENV_VAR).is_some()
}

/// If systemd must not restart the node after this error, returns the exit code that tells systemd
/// so.
pub(crate) fn exit_code_to_prevent_restart(error: &anyhow::Error) -> Option<ExitCode> {
    let has_left = matches!(
        error.downcast_ref::<StartError>(),
        Some(StartError::Ended(Ending::Decommissioned))
    );
    (has_left && runs_as_service()).then(|| ExitCode::from(EXIT_CODE_NO_RESTART))
}

/// If the node runs as a systemd service and `error` reports a read-only file system, adds a hint
/// on how to make the directory writable. The unit's `ProtectSystem` setting may be the cause.
pub(crate) fn add_read_only_filesystem_hint(error: anyhow::Error) -> anyhow::Error {
    let is_read_only = error
        .downcast_ref()
        .is_some_and(StartError::is_read_only_file_system);
    if !is_read_only || !runs_as_service() {
        return error;
    }
    anyhow::anyhow!(
        "{}; if the systemd unit protects that directory, add it to ReadWritePaths with `systemctl edit ottla`",
        ottla_client::message(&error)
    )
}

fn notify(state: &str) {
    let Some(socket) = std::env::var_os(SOCKET_ENV_VAR) else {
        return;
    };
    // The sd-notify crate is not used, because it does not support abstract socket names.
    let address = ottla_platform::socket::unix_address(&socket);
    let send = |address| UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address);
    if let Err(error) = address.and_then(send) {
        tracing::warn!(%error, "could not notify systemd at {SOCKET_ENV_VAR}");
    }
}

fn report_status_until_dropped(monitor: &Monitor, dropped: &Receiver<()>) {
    let mut shown = String::new();
    let mut started_by = Some(clock::uptime() + REPORT_READY_AFTER);
    while dropped.recv_timeout(STATUS_UPDATE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let status = monitor.readiness().status;
        if status != shown {
            notify(&format!("STATUS={status}"));
            shown = status;
        }
        if started_by.take_if(|by| clock::uptime() >= *by).is_some() && !monitor.startup().ok {
            notify(READY);
        }
    }
}
