//! The signals that ask a command to stop.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Catches the signals, so that they no longer terminate the process.
pub struct Stops {
    interrupt: Signal,
    terminate: Option<Signal>,
}

impl Stops {
    /// Ctrl-C and SIGTERM.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            terminate: Some(signal(SignalKind::terminate())?),
            ..Self::ctrl_c_only()?
        })
    }

    pub fn ctrl_c_only() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: None,
        })
    }

    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            Some(()) = async { self.terminate.as_mut()?.recv().await } => {}
        }
    }
}
