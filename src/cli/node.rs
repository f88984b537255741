//! `ottla node`: converts flags to settings with their Kafka names, and runs a node with them.

mod dormant;
mod log_level;
mod settings;

use std::path::PathBuf;

use anyhow::{Result, bail};
use ottla_cli_base::value::KeyValue;
use ottla_client::HostPort;
use ottla_config::{NodeConfig, Sources};
use ottla_platform::process;
use rustix::process::{Resource, getrlimit};

use super::Server;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Start a node and run it until SIGTERM or Ctrl-C
    Start(Start),
    /// Validate the settings that `start` would use, and show the source of each
    #[command(
        after_help = "Only `start` checks key stores, secret files and ssl.principal.mapping.rules."
    )]
    Config(settings::Options),
    /// Show or change the log levels of running nodes, by module
    LogLevel(log_level::Options),
    /// Check whether the node in this container is ready (exit code 1 if it is not)
    Ready,
}

#[derive(Debug, clap::Args)]
pub(super) struct Start {
    /// This node's id (node.id); required if there is more than one peer
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    id: Option<i32>,
    /// The address on which to accept clients (listeners); prefix it with `SSL://` or `SASL_SSL://`
    /// to secure it [default: 127.0.0.1:9092, or :9092 if --advertise names another host]
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// The address that clients should connect to (advertised.listeners), if it differs from
    /// --listen
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<HostPort>,
    /// The address for the console, metrics, health checks, the schema registry and writes over
    /// HTTP (http.listener), or off; prefix it with https:// to use TLS
    /// [default: 127.0.0.1:9644, or a free port if that one is taken]
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// The failure domain of this node (broker.rack)
    #[arg(long, value_name = "NAME")]
    rack: Option<String>,
    /// A data directory (log.dirs, repeatable) [default: ./ottla-data]
    #[arg(long, value_name = "DIR")]
    data: Vec<PathBuf>,
    /// The voters of the metadata quorum (controller.quorum.voters) [default: only this node]
    #[arg(long, value_name = "ID@HOST:PORT,...")]
    peers: Option<String>,
    /// Join the running cluster that has these quorum listeners, usually on port 9093
    /// (controller.quorum.join); without --id, the cluster assigns one
    #[arg(long, value_name = "HOST:PORT,...", conflicts_with = "peers")]
    join: Option<String>,
    /// The roles of this node (process.roles) [default: broker,controller]
    #[arg(long, value_name = "ROLE,...", value_delimiter = ',', value_parser = ["broker", "controller"])]
    roles: Vec<String>,
    /// The address on which to accept other nodes (controller.quorum.listen) [default: this node's
    /// entry in --peers, or the host of --listen and the port of --join]
    #[arg(long, value_name = "HOST:PORT")]
    quorum_listen: Option<String>,
    /// The address that other nodes should connect to (controller.quorum.advertise), if it differs
    /// from --quorum-listen
    #[arg(long, value_name = "HOST:PORT")]
    quorum_advertise: Option<String>,
    /// A file with the shared secret that the nodes use to authenticate each other
    /// (cluster.secret.file)
    #[arg(long, value_name = "FILE")]
    secret_file: Option<String>,
    /// A file with the password of the first administrator, `admin`, who is created only once
    /// (admin.password.file)
    #[arg(long, value_name = "FILE")]
    admin_password_file: Option<String>,
    /// A JAAS file with the users of PLAIN (sasl.jaas.file)
    /// [default: the file that `KAFKA_OPTS` names]
    #[arg(long, value_name = "FILE")]
    jaas_file: Option<String>,
    /// A setting, by its Kafka name (repeatable); overrides the environment and the configuration
    /// file
    #[arg(short, long, value_name = "KEY=VALUE")]
    config: Vec<KeyValue>,
    /// The configuration file: a server.properties or a .toml file
    #[arg(long, value_name = "FILE", env = "OTTLA_CONFIG_FILE")]
    config_file: Option<PathBuf>,
    /// Exit when this process exits; it must be the node's parent process
    #[arg(long, value_name = "PID", hide = true)]
    parent: Option<i32>,
}

pub(super) fn run(command: Command, server: &Server<'_>) -> Result<()> {
    let start = match command {
        Command::Start(start) => start,
        Command::Config(options) => return settings::run(&options),
        Command::Ready => return ottla_cli_base::container::check_ready(),
        Command::LogLevel(options) => return ottla_cli_base::block_on(log_level::run(options)),
    };
    if let Some(parent) = start.parent {
        end_with(parent)?;
    }
    let config = start.load()?;
    if let Some(reason) = config
        .membership
        .roles_overruled
        .filter(|_| !start.roles.is_empty())
    {
        bail!(
            "this node cannot have only the role {}, because {reason}",
            start.roles.join(",")
        );
    }
    ottla_telemetry::start()?;
    raise_descriptor_limit();
    config.report_unused();
    (server.run_node)(config)
}

/// Raises the limit on open files as far as allowed, because each connection and each segment in
/// use needs a descriptor. Shells and service managers set a soft limit of 1024, for the sake of
/// programs that use `select`.
fn raise_descriptor_limit() {
    if let Err(error) = process::raise_descriptor_limit() {
        let limit = getrlimit(Resource::Nofile).current;
        tracing::warn!(?limit, %error, "could not raise the limit on open files: raise it with `ulimit -n` or systemd's LimitNOFILE");
    }
}

/// Makes this process stop when its parent exits.
fn end_with(parent: i32) -> Result<()> {
    if !process::terminate_with_parent(parent)? {
        bail!("process {parent}, which started this node, has exited");
    }
    Ok(())
}

impl Start {
    /// The node's settings, from these flags, the environment and the configuration file.
    pub(super) fn load(&self) -> Result<NodeConfig> {
        let sources = Sources::with_process_env(self.settings()?, self.config_file.clone());
        Ok(NodeConfig::load(&sources)?)
    }

    /// Converts the flags to settings. Dedicated flags come after `--config`, because the last
    /// value of a key wins.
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
        if let Some(file) = &self.jaas_file {
            set("sasl.jaas.file", file.clone());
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
        for (key, value) in [
            ("controller.quorum.join", &self.join),
            ("controller.quorum.listen", &self.quorum_listen),
            ("controller.quorum.advertise", &self.quorum_advertise),
        ] {
            match value {
                Some(value) if value.trim().is_empty() => {
                    bail!("the flag for {key} is empty: give it an address as HOST:PORT")
                }
                Some(value) => set(key, value.clone()),
                None => {}
            }
        }
        if !self.roles.is_empty() {
            set("process.roles", self.roles.join(","));
        }
        if let Some(peers) = &self.peers {
            let count = peers.split(',').count();
            if count > 1 && self.id.is_none() {
                bail!(
                    "--peers names {count} nodes: add --id to specify which of them this node is"
                );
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
                    "data directory {}: the path must be valid UTF-8 and must not contain a comma",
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
