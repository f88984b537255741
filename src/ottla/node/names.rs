//! Resolves the host names of this node's listeners. A container's own name may not resolve until
//! seconds after it has started.
//!
//! - The node retries a failed lookup indefinitely. It logs a warning after one second, and then
//!   every ten seconds.
//! - While the node waits, a separate thread handles the signals that stop it. That thread keeps
//!   running once the name has resolved. Otherwise a signal would be lost if it arrived before the
//!   quorum's thread had installed its own handler.
//! - The node restarts if the machine loses a listener's IP address and the host name resolves to
//!   another local address (decision 0057).

use std::future::ready;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::pin::pin;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

use super::quorum::stop_on_signal;
use super::{Ending, StartError, StopChannel};

/// How long a host name may remain unresolved before the first warning is logged.
const FIRST_WARNING_DELAY: Duration = Duration::from_secs(1);
/// The interval between warnings about a host name that still does not resolve.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// The delay between DNS lookups.
const LOOKUP_RETRY_DELAY: Duration = Duration::from_millis(500);
/// The interval between checks that the machine still has a listener's address.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Resolves `host`, retrying until that succeeds. Then starts watching the name for a change of
/// address, unless the address is a loopback address or the node does not own its process.
/// `setting` is the setting that supplied `host`, for use in log messages.
///
/// # Errors
/// Fails if the node is asked to stop during the wait, or if a runtime or thread cannot be created.
pub(super) fn resolve_listen_address(
    host: &str,
    port: u16,
    setting: &str,
    stop_channel: &StopChannel,
) -> Result<SocketAddr, StartError> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok((address, port).into());
    }
    let runtime = new_runtime()?;
    let look_up = async || resolve_first_address(host, port).await;
    let address = runtime.block_on(retry_until_resolved(host, setting, stop_channel, look_up));
    // Dropping the runtime would block on a DNS lookup that is still pending.
    runtime.shutdown_background();
    let address = address?;
    if stop_channel.owns_process && !address.ip().is_loopback() {
        spawn_address_watcher(host.to_owned(), address, stop_channel.clone())?;
    }
    Ok(address)
}

async fn resolve_first_address(host: &str, port: u16) -> io::Result<SocketAddr> {
    let mut found = tokio::net::lookup_host((host, port)).await?;
    found.next().ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Starts a thread that reports [`Ending::AddressChanged`] once this machine has lost the address
/// `bound`, and `host` resolves to another of its addresses. The thread exits when the node must
/// stop.
fn spawn_address_watcher(
    host: String,
    bound: SocketAddr,
    stop_channel: StopChannel,
) -> Result<(), StartError> {
    let runtime = new_runtime()?;
    let watch = move || {
        let moved = runtime.block_on(async {
            tokio::select! {
                biased;
                _ = stop_channel.wait_for_stop() => None,
                new = wait_for_new_address(&host, bound) => Some(new),
            }
        });
        let Some(new) = moved else {
            return;
        };
        let old = bound.ip();
        tracing::warn!(
            "this machine has lost the address {old}, and {host} now resolves to {new}: restarting to listen there"
        );
        request_restart(&stop_channel, Ending::AddressChanged);
    };
    let thread = std::thread::Builder::new().name("address".to_owned());
    let thread = thread.spawn(watch);
    thread.map(drop).map_err(StartError::Thread)
}

pub(super) fn request_restart(stop_channel: &StopChannel, reason: Ending) {
    // The quorum's thread, which handles signals, is about to exit.
    if let Err(error) = spawn_signal_thread(stop_channel.clone()) {
        tracing::warn!(%error, "this node may miss a signal during its restart");
    }
    stop_channel.request_stop(reason);
}

/// Waits until `bound` is no longer an address of this machine, and `host` resolves to an address
/// that is. Returns the new address.
async fn wait_for_new_address(host: &str, bound: SocketAddr) -> IpAddr {
    loop {
        ottla_runtime::task::sleep_aligned(ADDRESS_CHECK_INTERVAL).await;
        let is_lost = check_address_is_local(bound)
            .is_err_and(|it| it.kind() == io::ErrorKind::AddrNotAvailable);
        if !is_lost {
            continue;
        }
        let Ok(found) = resolve_first_address(host, bound.port()).await else {
            continue;
        };
        // A machine without a network may resolve its own name to a loopback address, where no
        // other node could reach it.
        let is_new = found != bound && !found.ip().is_loopback();
        if is_new && check_address_is_local(found).is_ok() {
            return found.ip();
        }
    }
}

/// Tests whether the IP address of `address` belongs to this machine.
fn check_address_is_local(mut address: SocketAddr) -> io::Result<()> {
    address.set_port(0);
    UdpSocket::bind(address).map(drop)
}

/// Runs `work` on a temporary Tokio runtime. This is for early steps of startup, when the node has
/// no runtime yet.
///
/// # Errors
/// Fails if the node is asked to stop before `work` finishes, or if a runtime or thread cannot be
/// created.
pub(super) fn run_unless_stopped<T>(
    stop_channel: &StopChannel,
    work: impl Future<Output = T>,
) -> Result<T, StartError> {
    spawn_signal_thread(stop_channel.clone())?;
    let runtime = new_runtime()?;
    let result = runtime.block_on(async {
        tokio::select! {
            biased;
            ending = stop_channel.wait_for_stop() => Err(StartError::Ended(ending)),
            result = work => Ok(result),
        }
    });
    runtime.shutdown_background();
    result
}

async fn retry_until_resolved(
    host: &str,
    setting: &str,
    stop_channel: &StopChannel,
    look_up: impl AsyncFn() -> io::Result<SocketAddr>,
) -> Result<SocketAddr, StartError> {
    let mut found = pin!(async {
        loop {
            match look_up().await {
                Ok(address) => return address,
                Err(error) => tracing::debug!(host, %error, "a name does not resolve"),
            }
            sleep(LOOKUP_RETRY_DELAY).await;
        }
    });
    if let Ok(address) = timeout(FIRST_WARNING_DELAY, &mut found).await {
        return Ok(address);
    }
    spawn_signal_thread(stop_channel.clone())?;
    loop {
        tracing::warn!(
            "waiting for {host} to resolve, the host of {setting}: neither the name server nor /etc/hosts knows it"
        );
        tokio::select! {
            biased;
            ending = stop_channel.wait_for_stop() => return Err(StartError::Ended(ending)),
            address = &mut found => {
                tracing::info!("{host} resolves to {}", address.ip());
                return Ok(address);
            }
            () = sleep(WARNING_INTERVAL) => {}
        }
    }
}

/// Starts a thread that reports stop signals to `stop_channel`. Returns once its handlers are
/// installed, so that SIGTERM and SIGINT no longer kill the process. An embedded node installs no
/// handlers.
pub(super) fn spawn_signal_thread(stop_channel: StopChannel) -> Result<(), StartError> {
    let runtime = new_runtime()?;
    let (listening, listens) = sync_channel(1);
    let listen = async move {
        let mut telling = pin!(stop_on_signal(stop_channel));
        tokio::select! {
            biased;
            // The first poll installs the signal handlers.
            () = &mut telling => return,
            () = ready(()) => {}
        }
        let _ = listening.send(());
        telling.await;
    };
    let thread = std::thread::Builder::new().name("signals".to_owned());
    let thread = thread.spawn(move || runtime.block_on(listen));
    thread.map_err(StartError::Thread)?;
    // Wait until the signal handlers are installed. An error only means that the thread has already
    // exited, for example after a signal.
    let _ = listens.recv();
    Ok(())
}

fn new_runtime() -> Result<Runtime, StartError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(StartError::Thread)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Regression: in Kubernetes, the node exited repeatedly until its pod's name appeared in DNS.
    #[test]
    fn a_failing_dns_lookup_is_retried_until_it_succeeds() {
        let (stop_channel, _endings) = StopChannel::new();
        let address = SocketAddr::from(([127, 0, 0, 1], 9092));
        let tries = Cell::new(0);
        let known_late = async || {
            tries.set(tries.get() + 1);
            match tries.get() {
                5.. => Ok(address),
                _ => Err(io::ErrorKind::NotFound.into()),
            }
        };
        let waiting = retry_until_resolved("kafka-0", "listeners", &stop_channel, known_late);
        assert_eq!(new_runtime().unwrap().block_on(waiting).unwrap(), address);
    }

    #[test]
    fn a_node_can_be_stopped_while_it_waits_for_dns() {
        let (stop_channel, _endings) = StopChannel::new();
        stop_channel.request_stop(Ending::Asked);
        let never = async || Err(io::ErrorKind::NotFound.into());
        let waiting = retry_until_resolved("kafka-0", "listeners", &stop_channel, never);
        let ended = new_runtime().unwrap().block_on(waiting);
        assert!(matches!(ended, Err(StartError::Ended(Ending::Asked))));
    }
}
