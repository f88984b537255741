//! `ottla node`: flags become settings under their Kafka names, and a node runs on them.

mod log_level;
mod settings;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Result, bail};
use rustix::process::{
    Pid, Resource, Rlimit, Signal, getppid, getrlimit, set_parent_process_death_signal, setrlimit,
};

use crate::config::{NodeConfig, Sources};
use crate::node::{Disks, Ending, Node, StartError};
use crate::telemetry;

use super::client::HostPort;
use super::value::KeyValue;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Start a node and run it until SIGTERM or Ctrl-C
    Start(Start),
    /// Check the settings that `start` would have, and show where each comes from
    Config(settings::Options),
    /// Show or change what running nodes log, by module
    LogLevel(log_level::Options),
}

#[derive(Debug, clap::Args)]
pub(super) struct Start {
    /// This node's id (node.id); needed with more than one peer
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    id: Option<i32>,
    /// Where clients connect (listeners), with `SSL://` or `SASL_SSL://` in front to secure it [default: 127.0.0.1:9092, or :9092 if --advertise names another host]
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// The address that clients are told (advertised.listeners), where it is another one
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<HostPort>,
    /// Where metrics and health are served (http.listener), with https:// in front for TLS, or off [default: 127.0.0.1:9644, if it is free]
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// The failure domain of this node (broker.rack)
    #[arg(long, value_name = "NAME")]
    rack: Option<String>,
    /// A data directory (log.dirs, repeatable) [default: ./ottla-data]
    #[arg(long, value_name = "DIR")]
    data: Vec<PathBuf>,
    /// The voters of the metadata quorum (controller.quorum.voters); without it, this node alone
    #[arg(long, value_name = "ID@HOST:PORT,...")]
    peers: Option<String>,
    /// A file with a secret that all nodes share and prove to each other (cluster.secret.file)
    #[arg(long, value_name = "FILE")]
    secret_file: Option<String>,
    /// A file with the password of the user `admin`, who is created if the cluster has no user (admin.password.file)
    #[arg(long, value_name = "FILE")]
    admin_password_file: Option<String>,
    /// A setting under its Kafka name (repeatable); goes before the environment and the file
    #[arg(short, long, value_name = "KEY=VALUE")]
    config: Vec<KeyValue>,
    /// A server.properties, or a .toml file
    #[arg(long, value_name = "FILE", env = "OTTLA_CONFIG_FILE")]
    config_file: Option<PathBuf>,
    /// End when this process, which must be the one that started the node, has ended
    #[arg(long, value_name = "PID", hide = true)]
    parent: Option<i32>,
}

pub(super) fn run(command: Command, disks: &Disks) -> Result<()> {
    let start = match command {
        Command::Start(start) => start,
        Command::Config(options) => return settings::run(&options),
        Command::LogLevel(options) => return super::block_on(log_level::run(options)),
    };
    if let Some(parent) = start.parent {
        end_with(parent)?;
    }
    let file = start.config_file.clone();
    let config = NodeConfig::load(&Sources::with_process_env(start.settings()?, file))?;
    telemetry::start()?;
    raise_descriptor_limit();
    config.report_unused();
    let node = match Node::start(config, disks) {
        Ok(node) => node,
        Err(StartError::Ended(Ending::Asked)) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    node.open_console(super::embedded::run);
    announce(&node)?;
    match node.wait() {
        ending @ (Ending::Asked | Ending::Decommissioned) => {
            if ending == Ending::Decommissioned {
                tracing::info!("{}", ending.reason());
            }
            node.stop();
            Ok(())
        }
        // Decision 0021: nothing more is answered, flushed or marked clean by a process that can't trust itself.
        Ending::Fatal(reason) => {
            // Its destructors would wait for threads that may never come back.
            std::mem::forget(node);
            bail!("the node had to end: {reason}")
        }
    }
}

/// Lets this process have as many descriptors as it may: each connection takes one, and each segment that is written or read.
/// Shells and service managers start it with 1024, for the sake of programs that use `select`.
fn raise_descriptor_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        let limit = limit.current;
        tracing::warn!(?limit, %error, "could not raise the limit of descriptors");
    }
}

/// Has the kernel ask this process to end when its parent has.
fn end_with(parent: i32) -> Result<()> {
    set_parent_process_death_signal(Some(Signal::TERM))?;
    // A parent that ended before the kernel was told would never be missed.
    if getppid().map(Pid::as_raw_pid) != Some(parent) {
        bail!("process {parent}, which started this node, has ended");
    }
    Ok(())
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
    let (id, address, dirs) = (config.node_id, node.address(), dirs.join(", "));
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "ottla: node {id} listening on {address}, data in {dirs}"
    )?;
    Ok(out.flush()?)
}

impl Start {
    /// The flags as settings. Flags of their own come last: the last of one key wins.
    fn settings(&self) -> Result<Vec<(String, String)>> {
        let given = self.config.iter().cloned();
        let mut settings: Vec<_> = given.map(|pair| (pair.key, pair.value)).collect();
        let mut set = |key: &str, value: String| settings.push((key.to_owned(), value));
        if let Some(id) = self.id {
            set("node.id", id.to_string());
        }
        let listen = self.listen.as_deref();
        let listen = listen.map(|listen| listen.split_once("://").unwrap_or(("PLAINTEXT", listen)));
        if let Some((name, address)) = listen {
            set("listeners", format!("{name}://{address}"));
        }
        if let Some(advertise) = &self.advertise {
            let name = listen.map_or("PLAINTEXT", |(name, _)| name);
            set("advertised.listeners", format!("{name}://{advertise}"));
        }
        if let Some(file) = &self.secret_file {
            set("cluster.secret.file", file.clone());
        }
        if let Some(file) = &self.admin_password_file {
            set("admin.password.file", file.clone());
        }
        if let Some(http) = &self.http {
            set("http.listener", http.clone());
        }
        if let Some(rack) = &self.rack {
            set("broker.rack", rack.clone());
        }
        if !self.data.is_empty() {
            set("log.dirs", self.directories()?);
        }
        if let Some(peers) = &self.peers {
            let count = peers.split(',').count();
            if count > 1 && self.id.is_none() {
                bail!("--peers names {count} nodes: say with --id which of them this one is");
            }
            set("controller.quorum.voters", peers.clone());
        }
        Ok(settings)
    }

    fn directories(&self) -> Result<String> {
        let mut names = Vec::new();
        for directory in &self.data {
            match directory.to_str() {
                Some(name) if !name.contains(',') => names.push(name),
                _ => bail!(
                    "data directory {}: a name has neither a comma nor bytes that are no text",
                    directory.display()
                ),
            }
        }
        Ok(names.join(","))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Wrapper {
        #[command(flatten)]
        start: Start,
    }

    fn settings(line: &str) -> Result<Vec<(String, String)>> {
        Wrapper::try_parse_from(line.split(' '))?.start.settings()
    }

    #[test]
    fn flags_become_settings_under_their_kafka_names() {
        let line = "start -c listeners=A://b:1 --id 3 --listen 127.0.0.1:0 --advertise h:9092 \
                    --rack a --data /a --data /b --peers 3@h:9093";
        let pairs = [
            ("listeners", "A://b:1"),
            ("node.id", "3"),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("advertised.listeners", "PLAINTEXT://h:9092"),
            ("broker.rack", "a"),
            ("log.dirs", "/a,/b"),
            ("controller.quorum.voters", "3@h:9093"),
        ];
        let expected = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(settings(line).unwrap(), expected);
    }

    #[test]
    fn several_peers_need_an_id() {
        assert!(settings("start --peers 1@a:9093,2@b:9093").is_err());
        assert!(settings("start --id 1 --peers 1@a:9093,2@b:9093").is_ok());
        assert!(settings("start --peers 1@a:9093").is_ok());
    }

    #[test]
    fn a_directory_with_a_comma_would_be_two() {
        assert!(settings("start --data /a,b").is_err());
    }
}
