//! The command line: `ottla NOUN VERB`.
//!
//! - The exit code is 0 on success, 1 on failure, 2 for an invalid command line, and 10 if the
//!   cluster is not healthy or differs from its files. After a failure, one message on the standard
//!   error says what failed and what to do.
//! - The standard output carries only results. Messages and progress go to the standard error.
//! - `anyhow` is used only by the command line, and by the import and the restore, whose errors go
//!   straight to the command line.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod acl;
mod backup;
mod broker;
mod client_metrics;
mod cluster;
mod completions;
mod console;
mod debug;
mod declared;
mod dev;
mod doctor;
mod effects;
mod group;
mod habits;
mod help;
mod import;
mod line;
mod log;
mod mirror;
mod node;
mod partition;
mod producer;
mod queries;
mod queue;
mod quorum;
mod quota;
mod reassign;
mod remote;
mod schedule;
mod target;
mod top;
mod topic;
mod txn;
mod user;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use ottla_cli_base::output::PipeClosed;
use ottla_cli_base::{block_on, login, profile, say, value};
use ottla_cli_records::{bench, consume, produce, schema};
use ottla_client::{if_denied, message};
use ottla_config::NodeConfig;

use self::acl::Denied;
use self::cluster::Unhealthy;
use self::line::Line;

use self::cluster::restore;
pub use self::console::run_embedded;
use self::quorum::recover as recovery;
pub use ottla_cli_base::embedded::{Facts, Outcome, with_outside_registry};

/// The exit code for an unhealthy cluster. It is the same as rpk's.
const UNHEALTHY: u8 = 10;
/// Help is wrapped at this width, even on a wider terminal.
const HELP_COLUMNS: usize = 100;

/// A log store that speaks the Apache Kafka protocol
#[derive(Debug, Parser)]
#[command(
    name = "ottla",
    version,
    arg_required_else_help = true,
    max_term_width = HELP_COLUMNS,
    after_help = "Connection flags may also come first, as in `ottla -b HOST:PORT topic list` or `ottla --profile NAME topic list`."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a node, check its configuration, or change its log levels
    #[command(subcommand)]
    Node(node::Command),
    /// Run a cluster on this machine for development and experiments
    Dev(dev::Options),
    /// Create, list, describe, change and delete topics
    #[command(subcommand)]
    Topic(topic::Command),
    /// Choose a leader for partitions that have none, or whose replicas conflict
    #[command(subcommand)]
    Partition(partition::Command),
    /// Write lines from standard input or from files to a topic
    Produce(produce::Options),
    /// Read records from topics and print them
    Consume(consume::Options),
    /// Search a topic by key, text, header or field, newest records first
    #[command(
        after_help = "A condition is a path, an operator and a value. Write a path as `items.0.name`, `.items[0].name`, \
        `$.items[0].name` or `/items/0/name`. `[*]` is any element, `[-1]` is the last, and `[\"a<b\"]` quotes a \
        name. With `=`, `==` and `!=`, `7` matches the number and the string, and `\"7\"` only the string. `<`, \
        `<=`, `>` and `>=` compare numbers or times, and a field may hold a time as text or in milliseconds. JSON \
        of up to 2 MiB is compared by value, so 150 matches 150.0."
    )]
    Find(consume::find::Options),
    /// List, register, check, compare and delete the schemas of a schema registry
    #[command(subcommand)]
    Schema(schema::Command),
    /// Show the live activity of topics, partitions, clients and groups
    #[command(
        after_help = "Rates are per second over the last 5 to 10 seconds, and exclude replication. A topic's OUT and SIZE count \
        only its leaders, and SIZE includes the object store. A group's rate follows its commits over 15 seconds, \
        and is unknown if its coordinator serves no console. A `+` marks a number that lacks some partitions. \
        Clients appear while they are connected, if you have Describe on the cluster. Idle partitions of internal \
        topics appear only if you name the topic."
    )]
    Top(top::Options),
    /// Manage consumer groups and share groups (queues), with their offsets and settings
    #[command(subcommand)]
    Group(group::Command),
    /// Create, list, describe and delete work queues, and send their dead letters back
    #[command(subcommand)]
    Queue(queue::Command),
    /// Show the records that wait for their time, cancel them, and pause their deliveries
    #[command(subcommand)]
    Schedule(schedule::Command),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(txn::Command),
    /// List the idempotent and transactional producers of a topic
    #[command(subcommand)]
    Producer(producer::Command),
    /// Manage users and their passwords
    #[command(subcommand)]
    User(user::Command),
    /// Manage and check access control lists (ACLs)
    #[command(subcommand)]
    Acl(acl::Command),
    /// Manage the quotas of users, client ids and IP addresses
    #[command(subcommand)]
    Quota(quota::Command),
    /// Write topics, settings, queues, users, ACLs, quotas and schemas as TOML files
    Export(declared::export::Options),
    /// Show how the cluster differs from files such as `ottla export` writes (exit code 10 if it
    /// does)
    Diff(declared::apply::Input),
    /// Change the cluster to match files such as `ottla export` writes
    Apply(declared::apply::Options),
    /// Manage the subscriptions to metrics that clients push
    #[command(subcommand)]
    ClientMetrics(client_metrics::Command),
    /// List, describe, configure, drain and decommission brokers
    #[command(subcommand)]
    Broker(broker::Command),
    /// Move partitions to other brokers, or change their replication factor
    #[command(subcommand)]
    Reassign(reassign::Command),
    /// Copy another Kafka or ottla cluster with the same offsets, to migrate or for disaster
    /// recovery
    #[command(subcommand)]
    Mirror(mirror::Command),
    /// Show the state of tiered storage, and delete unneeded objects from the object store
    #[command(subcommand)]
    Remote(remote::Command),
    /// Back the cluster up to its object store; `ottla cluster restore` restores a backup
    #[command(subcommand)]
    Backup(backup::Command),
    /// Set up a secured cluster, show its status, check its health, upgrade it, make it read-only,
    /// or restore it from a backup
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Look for mistakes in the setup of a cluster (exit code 10 if there are any)
    #[command(
        after_help = "Besides the problems of `cluster health`, it checks logins, advertised addresses, host names and TLS \
        handshakes. It reports clocks that differ from this machine's by over 2 s, disks whose fastest fsync takes \
        over 100 ms, topics with too few replicas, replicas that share a rack, leftover throttles, settings \
        without effect, and groups that are ahead of their logs. Data in a temporary directory only causes a warning. \
        Its advice on logins, backups, flush.on.ack and a pending upgrade does not change the exit code either. You \
        need Describe and DescribeConfigs on the cluster and the topics, and Describe on the groups. Apache Kafka \
        does not report its clocks, disks, limits, certificates or unused settings."
    )]
    Doctor(doctor::Options),
    /// Show and change the metadata quorum
    #[command(
        after_help = "If no broker is running, give --bootstrap the address of a quorum listener. That also works for `ottla \
        cluster upgrade`."
    )]
    #[command(subcommand)]
    Quorum(quorum::Command),
    /// Take over the data of a stopped Apache Kafka cluster
    #[command(subcommand)]
    Import(import::Command),
    /// Measure throughput and latency
    #[command(
        after_help = "The topic must exist and must not be compacted. The client has at most one batch in flight for each \
        partition. With --acks 0, a record counts as written once it is sent. One MB is 1000000 bytes of keys and \
        values before compression. Ctrl-C ends a run early and prints its report."
    )]
    #[command(subcommand)]
    Bench(bench::Command),
    /// Inspect the files of a data directory, check logs for damage, and see what is being repaired
    #[command(subcommand)]
    Log(log::Command),
    /// Collect diagnostics for a bug report
    #[command(subcommand)]
    Debug(debug::Command),
    /// Sign in with your company's login, through a browser
    #[command(
        after_help = "The login is kept in a profile, which becomes the current one. Commands renew it by themselves, for up to \
        30 days. They send its token only to the profile's brokers, and only if you give no other credentials. The variable \
        BROWSER names the program that opens the address."
    )]
    Login(login::Options),
    /// Remove the login of `ottla login`, and have the provider revoke it
    Logout(login::Logout),
    /// Save the addresses and logins of clusters under names, and switch between them
    #[command(subcommand)]
    Profile(profile::Command),
    /// Print a completion script for a shell
    #[command(
        after_help = "In bash, zsh and fish, the script also completes topics, groups, subjects and profiles. It asks the \
        cluster that the command would use, waits for at most two seconds, and never asks for a password."
    )]
    Completions(completions::Options),
}

/// What the command line needs from the server, which it does not link against.
pub struct Server<'a> {
    /// The text that `--version` prints.
    pub version: &'static str,
    /// The names of the dumps that a node serves below `/debug/`.
    pub dumps: &'a [&'static str],
    /// Runs a node until it stops.
    pub run_node: &'a dyn Fn(NodeConfig) -> anyhow::Result<()>,
    /// Prepares `ottla quorum recover`.
    pub prepare_recovery: recovery::Prepare<'a>,
    /// Carries out `ottla import kafka`.
    pub import_kafka:
        fn(&import::ImportRequest, import::Progress) -> anyhow::Result<import::ImportReport>,
    /// Carries out `ottla cluster restore`.
    pub restore_cluster:
        fn(&restore::RestoreRequest, restore::Progress) -> anyhow::Result<restore::RestoreOutcome>,
}

/// All commands and flags, as clap describes them.
pub fn definition() -> clap::Command {
    Cli::command()
}

/// Builds only the `node` commands for `ottla node start`. The full definition takes more than a
/// megabyte, which the allocator would keep for as long as the node runs.
fn definition_for(arguments: &[OsString]) -> clap::Command {
    match arguments {
        [_, noun, verb, ..] if noun == "node" && verb == "start" => {
            let node =
                <node::Command as Subcommand>::augment_subcommands(clap::Command::new("node"));
            clap::Command::new("ottla")
                .max_term_width(HELP_COLUMNS)
                .subcommand(node)
        }
        _ => definition(),
    }
}

/// Runs a command line and returns the exit code of the process.
pub fn run(arguments: Vec<OsString>, server: &Server<'_>) -> ExitCode {
    if let [_, request, words @ ..] = arguments.as_slice()
        && request == completions::names::REQUEST
    {
        return completions::names::run(words);
    }
    let has_control_characters = arguments
        .iter()
        .any(|one| one.to_string_lossy().contains(char::is_control));
    let root = definition_for(&arguments).version(server.version);
    let line = Line::new(&root, arguments);
    let matches = root
        .clone()
        .try_get_matches_from(line.words(Vec::new()))
        // Clap returns a help page as an error.
        .or_else(|_| help::complete(root.clone()).try_get_matches_from(line.words(Vec::new())))
        .unwrap_or_else(|error| {
            exit_with(
                &habits::with_advice(error, line.path()),
                has_control_characters,
            )
        });
    let mut target = match target::choose(&root, &line, matches) {
        Ok(target) => target,
        Err(error) => return exit_code(Err(error), None),
    };
    let notes = value::notes_on_sizes(&root, &target.matches);
    drop(root);
    let overwrites = effects::overwrites(&target.matches);
    let cli = Cli::from_arg_matches_mut(&mut target.matches)
        .unwrap_or_else(|error| error.format(&mut definition()).exit());
    let early = target.notice.take_if(|_| overwrites);
    for message in target.warning.iter().chain(&early).chain(&notes) {
        say(message);
    }
    let outcome = match cli.command {
        Command::Node(command) => node::run(command, server),
        Command::Quorum(quorum::Command::Recover(options)) => recovery::run(*options, server),
        Command::Cluster(cluster::Command::Restore(options)) => restore::run(*options, server),
        Command::Cluster(cluster::Command::Init(options)) => cluster::init::run(&options),
        Command::Import(command) => import::run(command, server),
        Command::Debug(command) => block_on(debug::run(command, server)),
        Command::Dev(options) => block_on(dev::run(options)),
        Command::Export(options) => block_on(declared::export::run(&options)),
        Command::Diff(input) => block_on(declared::apply::diff(&input)),
        Command::Apply(options) => block_on(declared::apply::run(&options)),
        Command::Log(command) => log::run(&command),
        Command::Completions(options) => completions::run(&options),
        Command::Profile(command) => profile::run(command),
        Command::Login(options) => login::run(options),
        Command::Logout(options) => login::log_out(options),
        command => block_on(run_client_command(command)),
    };
    exit_code(outcome, target.notice.as_deref())
}

/// Prints the error, if there is one. The `notice` follows it, because a forgotten profile explains
/// many errors.
fn exit_code(outcome: anyhow::Result<()>, notice: Option<&str>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.downcast_ref::<PipeClosed>().is_some() => ExitCode::SUCCESS,
        Err(error) if error.downcast_ref::<Unhealthy>().is_some() => ExitCode::from(UNHEALTHY),
        Err(error) if error.is::<declared::apply::Differs>() => ExitCode::from(UNHEALTHY),
        Err(error) if error.downcast_ref::<Denied>().is_some() => ExitCode::FAILURE,
        Err(error) => {
            let message = message(&error);
            let priority = ottla_telemetry::journal::prefix(tracing::Level::ERROR);
            for line in format!("error: {message}{}", if_denied(&message)).split('\n') {
                say(&format!("{priority}{line}"));
            }
            if let Some(notice) = notice {
                say(&format!("note: {notice}"));
            }
            ExitCode::FAILURE
        }
    }
}

/// Runs a command that is a client of a cluster.
async fn run_client_command(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Topic(command) => topic::run(command).await,
        Command::Partition(command) => partition::run(command).await,
        Command::Produce(options) => produce::run(options).await,
        Command::Consume(options) => consume::run(options).await,
        Command::Find(options) => consume::find::run(options).await,
        Command::Schema(command) => Box::pin(schema::run(command)).await,
        Command::Top(options) => top::run(options).await,
        Command::Group(command) => group::run(command).await,
        Command::Queue(command) => Box::pin(queue::run(command)).await,
        Command::Schedule(command) => Box::pin(schedule::run(command)).await,
        Command::Txn(command) => txn::run(command).await,
        Command::Producer(command) => producer::run(command).await,
        Command::User(command) => user::run(command).await,
        Command::Acl(command) => acl::run(command).await,
        Command::Quota(command) => quota::run(command).await,
        Command::ClientMetrics(command) => client_metrics::run(command).await,
        Command::Broker(command) => broker::run(command).await,
        Command::Reassign(command) => reassign::run(command).await,
        Command::Mirror(command) => mirror::run(command).await,
        Command::Remote(command) => remote::run(command).await,
        Command::Backup(command) => backup::run(command).await,
        Command::Cluster(command) => cluster::run(command).await,
        Command::Doctor(options) => doctor::run(options).await,
        Command::Quorum(command) => quorum::run(command).await,
        Command::Bench(command) => bench::run(command).await,
        Command::Node(_)
        | Command::Debug(_)
        | Command::Dev(_)
        | Command::Export(_)
        | Command::Diff(_)
        | Command::Apply(_)
        | Command::Import(_)
        | Command::Log(_)
        | Command::Profile(_)
        | Command::Login(_)
        | Command::Logout(_)
        | Command::Completions(_) => {
            anyhow::bail!(
                "this command cannot run inside another process: run it with the `ottla` program"
            )
        }
    }
}

/// Exits with clap's message, which repeats the argument that it refuses.
fn exit_with(error: &clap::Error, has_control_characters: bool) -> ! {
    if has_control_characters && error.use_stderr() {
        say(error.to_string().trim_end());
        std::process::exit(error.exit_code());
    }
    error.exit()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definitions_are_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_client_command_takes_the_bootstrap_flag_and_its_aliases() {
        for command in [
            "topic create t",
            "topic list",
            "topic describe t",
            "topic delete t",
            "topic alter t --set a=b",
            "topic offsets t",
            "partition elect",
            "log verify",
            "log repair",
            "produce t",
            "consume t",
            "find t",
            "schema list",
            "top",
            "group list",
            "group describe g",
            "group delete g",
            "group reset-offsets g --all-topics --to-latest",
            "group delete-offsets g --topic t",
            "txn list",
            "txn describe t",
            "txn abort t",
            "producer list t",
            "user list",
            "user create u",
            "acl list",
            "acl check u read topic:t",
            "quota set user:u --off",
            "broker list",
            "broker config list",
            "client-metrics list",
            "mirror create m --source h:1",
            "mirror status",
            "remote status",
            "backup now",
            "cluster status",
            "cluster health",
            "quorum status",
            "bench produce t",
            "bench consume t",
            "bench e2e t",
        ] {
            for flag in ["-b", "--bootstrap", "--bootstrap-server"] {
                let words = ["ottla"].into_iter().chain(command.split(' '));
                let parsed = Cli::try_parse_from(words.chain([flag, "h1:9092,h2:9093"]));
                assert!(parsed.is_ok(), "{command} {flag}: {:?}", parsed.err());
            }
        }
    }
}
