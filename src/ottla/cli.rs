//! Joins the command line (the crate `ottla-cli`) and the node: the former starts the latter, whose
//! console runs commands in turn.

use std::cell::Cell;
use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Result, bail};
use rustix::fs::Mode;
use rustix::process::umask;
use tokio::signal::unix::{SignalKind, signal};

use crate::VERSION;
use crate::config::NodeConfig;
use crate::monitor::dump;
use crate::node::{Disks, Ending, Node, StartError, permissions, systemd};
use crate::offline::{import, recovery, restore};
use crate::telemetry::facts::temporary_data_warning;

/// Runs a command line; a node that it starts works on `disks`.
pub fn run(arguments: impl IntoIterator<Item = OsString>, disks: &Disks) -> ExitCode {
    // Nearly every file that ottla creates holds records or secrets. The operator's umask still
    // decides about the group.
    umask(umask(Mode::RWXO) | Mode::RWXO);
    let final_code = Cell::new(None);
    let server = ottla_cli::Server {
        version: VERSION,
        dumps: &dump::DUMPS.map(|(name, _)| name),
        run_node: &|config| {
            let dirs = config.storage.dirs.clone();
            run_node(config, disks)
                .inspect_err(|error| final_code.set(systemd::exit_code_to_prevent_restart(error)))
                .map_err(systemd::add_read_only_filesystem_hint)
                .map_err(|error| permissions::explain(error, &dirs))
        },
        prepare_recovery: &|request| Ok(recovery::prepare(request, disks)?),
        import_kafka: import::run,
        restore_cluster: restore::run,
    };
    let code = ottla_cli::run(arguments.into_iter().collect(), &server);
    final_code.get().unwrap_or(code)
}

/// Log rotation sends SIGHUP, and systemd does not restart a service that this signal has killed.
fn ignore_hangups() -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let _entered = runtime.enter();
    // Tokio's handler stays for the life of the process.
    signal(SignalKind::hangup()).map(drop)
}

fn run_node(config: NodeConfig, disks: &Disks) -> Result<()> {
    ottla_platform::heap::limit_heaps();
    ignore_hangups()?;
    let Some(mut node) = finish_start(Node::start(config, disks))? else {
        return Ok(());
    };
    let dirs = node.config().storage.dirs.iter();
    for warning in dirs.filter_map(|dir| temporary_data_warning(&dir.canonicalize().ok()?)) {
        tracing::warn!(target: "ottla::cli::node", "{warning}");
    }
    if !ottla_platform::uses_linux_calls() {
        tracing::info!(target: "ottla::cli::node", "this node uses portable system calls, which \
            are meant for development: in production, use Linux without OTTLA_PORTABLE");
    }
    announce(&node)?;
    loop {
        match node.wait() {
            ending @ (Ending::Asked | Ending::Decommissioned) => {
                if ending == Ending::Decommissioned {
                    tracing::info!(target: "ottla::cli::node", "{}", ending.reason());
                }
                node.stop();
                return Ok(());
            }
            ending @ (Ending::AddressChanged | Ending::Stray) => {
                let Some(restarted) = finish_start(node.restart(disks))? else {
                    return Ok(());
                };
                if ending == Ending::AddressChanged {
                    tracing::info!(target: "ottla::cli::node", "restarted with the new address");
                }
                node = restarted;
            }
            // Decision 0021: nothing more is answered, flushed or marked clean by a process that
            // can't trust itself.
            Ending::Fatal(reason) => {
                // Its destructors would wait for threads that may never come back.
                std::mem::forget(node);
                bail!("the node stopped because of a fatal error: {reason}");
            }
        }
    }
}

/// Opens the console of a node that has started. Returns `None` if the node was asked to stop
/// during its start.
fn finish_start(started: Result<Node, StartError>) -> Result<Option<Node>> {
    let node = match started {
        Ok(node) => node,
        Err(StartError::Ended(Ending::Asked)) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    node.open_console(|command| {
        let relay = Arc::new(command.relay);
        Box::pin(ottla_cli::with_outside_registry(
            command.registry_url.map(|url| url.expose().to_owned()),
            ottla_cli::run_embedded(command.arguments, command.input, relay),
        ))
    });
    Ok(Some(node))
}

/// The line that says that the node serves; whoever started it waits for it.
fn announce(node: &Node) -> Result<()> {
    let config = node.config();
    let dirs: Vec<_> = config
        .storage
        .dirs
        .iter()
        .map(|dir| dir.display().to_string())
        .collect();
    let id = config.node_id;
    let address = node.address();
    let dirs = dirs.join(", ");
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "ottla: node {id} listening on {address}, data in {dirs}"
    )?;
    Ok(out.flush()?)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_command_line_knows_every_command_and_flag_of_the_console() {
        let root = ottla_cli::definition();
        for (words, flags) in crate::console::commands::all() {
            let command = words
                .split(' ')
                .try_fold(&root, |command, word| command.find_subcommand(word));
            let arguments = command.unwrap_or_else(|| panic!("{words}")).get_arguments();
            let known: Vec<_> = arguments
                .flat_map(|it| {
                    it.get_all_aliases()
                        .into_iter()
                        .flatten()
                        .chain(it.get_long())
                })
                .collect();
            for flag in flags {
                assert!(known.contains(&flag.as_str()), "{words} --{flag}");
            }
        }
    }
}
