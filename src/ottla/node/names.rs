//! Names of this machine that lead nowhere yet: a container's own name may be known only seconds after it has started.
//!
//! - They are waited for as long as it takes, and the log says so after a second and then every ten.
//! - The node can be told to end meanwhile. Whoever listens for that here goes on: the quorum's thread, which listens later,
//!   hears nothing of signals that came before.

use std::future::ready;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

use super::quorum::tell_of_signals;
use super::{Endings, StartError};

/// A name that is known within this time is not worth a word.
const SILENT: Duration = Duration::from_secs(1);
/// How often a node that waits says so again.
const SAY_EVERY: Duration = Duration::from_secs(10);
/// Between two look-ups.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The address of `host`, which `setting` names.
///
/// # Errors
/// The node was told to end while it waited.
pub(super) fn resolve(
    (host, port): (&str, u16),
    setting: &str,
    endings: &Endings,
) -> Result<SocketAddr, StartError> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok((address, port).into());
    }
    let runtime = runtime()?;
    let look_up = async || {
        let mut found = tokio::net::lookup_host((host, port)).await?;
        found.next().ok_or_else(|| io::ErrorKind::NotFound.into())
    };
    let address = runtime.block_on(wait_for(host, setting, endings, look_up));
    // A name server that does not answer would be waited for.
    runtime.shutdown_background();
    address
}

/// Runs `work` before the node has a runtime.
///
/// # Errors
/// The node was told to end first.
pub(super) fn unless_ended<T>(
    endings: &Endings,
    work: impl Future<Output = T>,
) -> Result<T, StartError> {
    listen_for_signals(endings.clone())?;
    let runtime = runtime()?;
    let result = runtime.block_on(async {
        tokio::select! {
            biased;
            ending = endings.ended() => Err(StartError::Ended(ending)),
            result = work => Ok(result),
        }
    });
    runtime.shutdown_background();
    result
}

async fn wait_for(
    host: &str,
    setting: &str,
    endings: &Endings,
    look_up: impl AsyncFn() -> io::Result<SocketAddr>,
) -> Result<SocketAddr, StartError> {
    let mut found = pin!(async {
        loop {
            match look_up().await {
                Ok(address) => return address,
                Err(error) => tracing::debug!(host, %error, "a name does not resolve"),
            }
            sleep(LOOK_EVERY).await;
        }
    });
    if let Ok(address) = timeout(SILENT, &mut found).await {
        return Ok(address);
    }
    listen_for_signals(endings.clone())?;
    loop {
        tracing::warn!(
            "waiting for {host} to resolve, the host of {setting}: neither the name server nor /etc/hosts knows it"
        );
        tokio::select! {
            biased;
            ending = endings.ended() => return Err(StartError::Ended(ending)),
            address = &mut found => {
                tracing::info!("{host} resolves to {}", address.ip());
                return Ok(address);
            }
            () = sleep(SAY_EVERY) => {}
        }
    }
}

/// Returns once a signal is heard of, and no longer ends the process by itself.
fn listen_for_signals(endings: Endings) -> Result<(), StartError> {
    let runtime = runtime()?;
    let (listening, listens) = sync_channel(1);
    let listen = async move {
        let mut telling = pin!(tell_of_signals(endings));
        tokio::select! {
            biased;
            // The first look at it is what asks the system for signals.
            () = &mut telling => return,
            () = ready(()) => {}
        }
        let _ = listening.send(());
        telling.await;
    };
    let thread = std::thread::Builder::new().name("signals".to_owned());
    let thread = thread.spawn(move || runtime.block_on(listen));
    thread.map_err(StartError::Thread)?;
    // Gone if a signal came at once: that has been told.
    let _ = listens.recv();
    Ok(())
}

fn runtime() -> Result<Runtime, StartError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(StartError::Thread)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::node::Ending;

    /// In Kubernetes the node ended, again and again, until its pod was known.
    #[test]
    fn a_name_that_is_known_late_is_waited_for() {
        let (endings, _told) = Endings::new();
        let address = SocketAddr::from(([127, 0, 0, 1], 9092));
        let tries = Cell::new(0);
        let known_late = async || {
            tries.set(tries.get() + 1);
            match tries.get() {
                5.. => Ok(address),
                _ => Err(io::ErrorKind::NotFound.into()),
            }
        };
        let waiting = wait_for("kafka-0", "listeners", &endings, known_late);
        assert_eq!(runtime().unwrap().block_on(waiting).unwrap(), address);
    }

    #[test]
    fn who_waits_for_a_name_can_be_told_to_end() {
        let (endings, _told) = Endings::new();
        endings.end(Ending::Asked);
        let never = async || Err(io::ErrorKind::NotFound.into());
        let waiting = wait_for("kafka-0", "listeners", &endings, never);
        let ended = runtime().unwrap().block_on(waiting);
        assert!(matches!(ended, Err(StartError::Ended(Ending::Asked))));
    }
}
