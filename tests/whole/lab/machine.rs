//! Faults of a node's machine: a wrong clock, a slow disk and a firewall.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use ottla_launch::NodeCommand;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, oneshot};

use super::Lab;
use super::run::{Done, command, finish};

pub(crate) const LIBRARY: &str = "machine.so";

impl Lab {
    /// Lets [`Lab::set_machine`] affect the nodes that the next [`Lab::listen`] starts.
    pub(crate) fn with_machines(self) -> Self {
        self.compile_library(LIBRARY, include_str!("machine.c"));
        self
    }

    /// Runs the words of `line` as a command in the lab's directory, on the machine of node `id`.
    pub(crate) fn run_on_machine(&self, id: i32, line: &str) -> Done {
        let mut command = command(&line.split(' ').collect::<Vec<_>>());
        command
            .env("LD_PRELOAD", self.path(LIBRARY))
            .env("LAB_MACHINE", self.data(id))
            .current_dir(self.path(""));
        finish(command.spawn().unwrap(), b"")
    }

    /// The start of a command line that runs a program with the portable calls and the sockets of
    /// macOS.
    pub(crate) fn like_macos(&self) -> NodeCommand {
        self.compile_library("darwin.so", include_str!("darwin.c"));
        let preload = format!("LD_PRELOAD={}", self.path("darwin.so").display());
        NodeCommand::new("env").arguments([preload.as_str(), "OTTLA_PORTABLE=1"])
    }

    fn compile_library(&self, name: &str, source: &str) {
        self.write("library.c", source);
        let mut compiler = Command::new("cc");
        compiler
            .args(["-shared", "-fPIC", "-o", name, "library.c"])
            .current_dir(self.path(""));
        assert!(compiler.status().unwrap().success());
    }

    /// Lists `point` in the `/etc/fstab` of a node's machine. Nothing is mounted there.
    pub(crate) fn list_in_fstab(&self, id: i32, point: &Path) {
        let line = format!("/dev/sdb {} ext4 nofail 0 2\n", point.display());
        fs::write(self.data(id).with_added_extension("fstab"), line).unwrap();
    }

    /// `dial` is `days-ahead`, `sync-ms`, `hangs`, `read-only` or `foreign-files`.
    pub(crate) fn set_machine(&self, id: i32, dial: &str, amount: i64) {
        symlink(amount.to_string(), self.path("dial")).unwrap();
        fs::rename(self.path("dial"), self.data(id).with_added_extension(dial)).unwrap();
    }
}

/// Passes connections on until it is dropped, which also ends the open ones.
pub(crate) struct Gate {
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
    forget: Arc<Notify>,
}

impl Gate {
    pub(crate) fn open(front: SocketAddr, behind: SocketAddr) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .build()
            .unwrap();
        let listener = runtime.block_on(TcpListener::bind(front)).unwrap();
        let forget = Arc::new(Notify::new());
        let forgotten = forget.clone();
        runtime.spawn(async move {
            while let Ok((mut outer, _)) = listener.accept().await {
                let forgotten = forgotten.clone();
                tokio::spawn(async move {
                    let mut inner = TcpStream::connect(behind).await?;
                    outer.set_nodelay(true)?;
                    inner.set_nodelay(true)?;
                    tokio::select! {
                        copied = copy_bidirectional(&mut outer, &mut inner) => copied,
                        () = forgotten.notified() => std::future::pending().await,
                    }
                });
            }
        });
        let (close, closed) = oneshot::channel();
        let thread = thread::spawn(move || drop(runtime.block_on(closed)));
        Self {
            running: Some((close, thread)),
            forget,
        }
    }

    /// The connections that are open now stay open, and pass nothing any more.
    pub(crate) fn forget_connections(&self) {
        self.forget.notify_waiters();
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        let (close, thread) = self.running.take().unwrap();
        drop(close);
        thread.join().unwrap();
    }
}
