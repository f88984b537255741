//! `ottla dev`: starts a cluster on this machine with one command, for experiments.
//!
//! - The nodes are child processes of this binary, and never outlive the command. The command
//!   signals them to stop, and if it dies, the kernel does so.
//! - A person may kill a node to watch a failover, so the command reports that and goes on. If a
//!   node exits during the start, or a program depends on the cluster, it stops all and fails.
//! - Without `--dir`, all data is removed on exit.

mod child;
mod environment;
mod home;

use std::io::{self, Write as _};
use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::output::{Stdout, classify};
use ottla_cli_base::say;
use ottla_cli_base::stops::Stops;
use ottla_cli_base::value::KeyValue;
use ottla_config::{Bracketed, DEFAULT_HTTP, NodeConfig, Sources};
use ottla_net::{Listener, SocketOptions};
use rustix::process::Signal;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use self::child::{Child, Serving};
use self::home::Home;

/// The interval at which the command checks whether a node has exited.
const PAUSE: Duration = Duration::from_millis(50);
/// The client port that the container image exposes.
const PUBLISHED_PORT: u16 = 9092;

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// The number of nodes
    #[arg(short, long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=100))]
    nodes: u16,
    /// Keep the data in this directory, and reuse it on the next run [default: a temporary
    /// directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The client port of node 1; node 2 uses the next port, and so on [default: free ports]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// A setting for every node, by its Kafka name (repeatable)
    #[arg(short, long, value_name = "KEY=VALUE")]
    config: Vec<KeyValue>,
    /// Run for automated tests: print one line of JSON when ready, use no default port, and let
    /// consumer groups form at once
    #[arg(long)]
    json: bool,
    /// Also stop when standard input is closed, so that the cluster never outlives the program that
    /// started it
    #[arg(long)]
    until_eof: bool,
    /// Let everyone read and write on all interfaces, for a container's published ports: 9092 and
    /// up, and 9644 for HTTP
    #[arg(long)]
    publish: bool,
}

pub(super) async fn run(options: Options) -> Result<()> {
    if ottla_config::source::container::is_inside() && !options.publish {
        say("note: add --publish if clients connect through this container's published ports");
    }
    let home = Home::open(options.dir.clone())?;
    let mut stops = Stops::listen()?;
    let (serving, mut served) = mpsc::channel(usize::from(options.nodes));
    // The nodes are dropped before `home`, because a running node would write into the directory
    // that is being removed.
    let (mut nodes, console) = start(&options, &home, &serving)?;
    let outcome = tokio::select! {
        outcome = watch(&mut nodes, &home, &mut served, &options, console.as_deref()) => outcome,
        () = stops.next() => Ok(()),
        outcome = end_of_input(), if options.until_eof => {
            say("stopping, because standard input is closed and --until-eof is set");
            outcome
        }
    };
    // A test should not wait for a clean stop of data that is about to be removed.
    let is_disposable = options.json && options.dir.is_none();
    for node in &nodes {
        node.signal(if is_disposable {
            Signal::KILL
        } else {
            Signal::TERM
        });
    }
    tokio::select! {
        () = all_ended(&mut nodes) => {}
        // On a second signal, the nodes that still run are killed when they are dropped.
        () = stops.next() => {}
    }
    outcome
}

async fn end_of_input() -> Result<()> {
    let (ended, end) = oneshot::channel();
    // Use a plain thread. The runtime would wait for its own blocking task if the command exits for
    // another reason.
    std::thread::Builder::new()
        .name("input".to_owned())
        .spawn(move || ended.send(io::copy(&mut io::stdin(), &mut io::sink())))?;
    end.await?.map(drop).context("cannot read standard input")
}

/// Starts the nodes. Also returns the address of the first node's console.
fn start(
    options: &Options,
    home: &Home,
    serving: &mpsc::Sender<Serving>,
) -> Result<(Vec<Child>, Option<String>)> {
    let peers = home.peers(options.nodes)?;
    let file = std::env::var_os("OTTLA_CONFIG_FILE").map(PathBuf::from);
    let mut first = Sources::with_process_env(settings(options, 1, &peers)?, file);
    let foreign = environment::remove_foreign(&mut first, options.port.is_none());
    if !foreign.is_empty() {
        say(&format!(
            "note: ignoring {} from the environment, because the cluster would not work with those values",
            foreign.join(", ")
        ));
    }
    let config = NodeConfig::load(&first).ok();
    // Experiments and tests need not survive a power failure.
    if config
        .as_ref()
        .is_some_and(NodeConfig::founds_cluster_with_flush_on_ack)
    {
        first
            .flags
            .push(("flush.on.ack".to_owned(), "false".to_owned()));
    }
    let mut http = config.and_then(|config| config.http);
    if let Some(http) = http
        .as_mut()
        .filter(|it| !it.is_required && !can_listen_on(DEFAULT_HTTP))
    {
        http.port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        first.flags.push((
            "http.listener".to_owned(),
            format!("127.0.0.1:{}", http.port),
        ));
    }
    let mut nodes = Vec::new();
    for id in 1..=options.nodes {
        let settings = if id == 1 {
            first.flags.clone()
        } else {
            settings(options, id, &peers)?
        };
        nodes.push(Child::start(
            id,
            home.path(),
            &settings,
            &foreign,
            serving.clone(),
        )?);
    }
    let console = http.filter(|it| it.port > 0).map(|it| {
        let host = if it.host.is_empty() {
            "localhost"
        } else {
            &it.host
        };
        format!(
            "{}://{}:{}",
            if it.has_tls { "https" } else { "http" },
            Bracketed(host),
            it.port
        )
    });
    Ok((nodes, console))
}

/// The settings of one node. The last value of a key wins.
fn settings(options: &Options, id: u16, peers: &str) -> Result<Vec<(String, String)>> {
    let default_port = options.publish.then_some(PUBLISHED_PORT);
    let port = match options.port.or(default_port) {
        None => 0,
        Some(base) => match base.checked_add(id - 1) {
            Some(port) => port,
            None => bail!("--port {base} leaves no port for node {id}: choose a lower one"),
        },
    };
    let mut settings = Vec::new();
    let mut set = |key: &str, value: &str| settings.push((key.to_owned(), value.to_owned()));
    // The default HTTP port is for node 1; the others log theirs.
    if id > 1 || options.json {
        set("http.listener", "127.0.0.1:0");
    }
    if options.json {
        set("group.initial.rebalance.delay.ms", "0");
    }
    if options.publish {
        if id == 1 {
            set("http.listener", ":9644");
        }
        set("open.to.all", "true");
        set("http.console", "read");
        set("http.produce", "on");
        set("schema.registry.anonymous", "write");
        set(
            "advertised.listeners",
            &format!("PLAINTEXT://127.0.0.1:{port}"),
        );
    }
    for KeyValue { key, value } in &options.config {
        // Only one node can have a fixed port.
        if id == 1 || key != ottla_config::registry::LISTENER {
            set(key, value);
        }
    }
    set("node.id", &id.to_string());
    let host = if options.publish {
        "0.0.0.0"
    } else {
        "127.0.0.1"
    };
    set("listeners", &format!("PLAINTEXT://{host}:{port}"));
    // A single node needs no quorum listener.
    if options.nodes > 1 {
        set("controller.quorum.voters", peers);
    }
    Ok(settings)
}

/// Announces the cluster once all nodes are serving, and removes the nodes that exit. Returns only
/// an error.
async fn watch(
    nodes: &mut Vec<Child>,
    home: &Home,
    served: &mut mpsc::Receiver<Serving>,
    options: &Options,
    console: Option<&str>,
) -> Result<()> {
    let is_json = options.json;
    let is_for_program = options.json || options.until_eof || options.publish;
    let mut is_announced = false;
    let mut addresses = vec![None; nodes.len()];
    loop {
        tokio::select! {
            Some(Serving { id, address }) = served.recv() => {
                let slot = addresses.get_mut(usize::from(id) - 1);
                slot.map(|slot| slot.replace(address));
                let known: Vec<_> = addresses.iter().flatten().cloned().collect();
                if !is_announced && known.len() == nodes.len() {
                    is_announced = true;
                    let line = if is_json { describe(nodes, &known, home) } else { known.join(",") };
                    announce(&line, nodes.len(), home)?;
                    if !is_json {
                        say(&format!("To use this cluster in another terminal, run: export OTTLA_BOOTSTRAP={line}"));
                    }
                    if let Some(console) = console {
                        say(&format!("The web console is at {console}"));
                    }
                }
            }
            () = tokio::time::sleep(PAUSE) => {}
        }
        let ended = nodes
            .iter_mut()
            .enumerate()
            .find_map(|(at, node)| Some((at, node.ended()?)));
        if let Some((at, status)) = ended {
            // Its process id is free again, so it must get no signal.
            let node = nodes.remove(at);
            let id = node.id();
            let ending = format!(
                "node {id} exited unexpectedly ({status}); the end of its log:\n{}",
                node.last_words()
            );
            if !is_announced || is_for_program || nodes.is_empty() {
                bail!(ending);
            }
            if status.signal().is_some() || status.success() {
                say(&format!(
                    "node {id} has stopped ({status}); nodes that still run: {}",
                    nodes.len()
                ));
            } else {
                say(&format!("warning: {ending}"));
            }
        }
    }
}

fn describe(nodes: &[Child], addresses: &[String], home: &Home) -> String {
    let nodes = nodes.iter().zip(addresses);
    let nodes = nodes
        .map(|(node, address)| json!({"id": node.id(), "address": address, "pid": node.pid()}));
    let described = json!({
        "bootstrap": addresses.join(","),
        "directory": home.path().to_string_lossy(),
        "nodes": nodes.collect::<serde_json::Value>(),
    });
    described.to_string()
}

fn announce(line: &str, count: usize, home: &Home) -> Result<()> {
    let nodes = if count == 1 {
        "node serves"
    } else {
        "nodes serve"
    };
    say(&format!(
        "ottla: {count} {nodes}; data and logs are in {}; Ctrl-C ends it",
        home.path().display()
    ));
    let mut out = Stdout::lock();
    let printed = writeln!(out, "{line}").and_then(|()| out.flush());
    printed.map_err(classify)
}

async fn all_ended(nodes: &mut [Child]) {
    for node in nodes {
        while node.ended().is_none() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Whether a node would find this address free.
fn can_listen_on(address: &str) -> bool {
    address.parse().is_ok_and(|address| {
        Listener::bind(String::new(), address, SocketOptions::default()).is_ok()
    })
}
