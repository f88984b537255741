//! One network namespace per node, all behind one bridge. To cut a link, nftables rules at the
//! receiver drop the sender's packets.
//!
//! Names contain this process's id and a serial number. Each resource is reported to the guard as
//! soon as it is created, and the guard removes it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::process::{self, Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use ottla_platform::sync::Mutex;

use super::{Direction, Port, Rejection};
use crate::fault::guard::{Guard, Made};
use crate::fault::plan::Traffic;
use crate::fault::scenario::met;

/// Where every node listens in its own namespace.
pub(super) const CLIENTS_PORT: u16 = 9092;
pub(super) const QUORUM_PORT: u16 = 9093;
/// The number of subnets to try before concluding that none is free.
const NETWORK_TRIES: u32 = 64;
/// The queue for delayed packets: its class, its rate and its capacity.
const NARROW: &str = "1:2";
const NARROW_RATE: &str = "100kbit";
const NARROW_PACKETS: &str = "100";
/// The last byte of the clients' IP address.
const CLIENTS: u8 = 1;

#[derive(Debug)]
pub(super) struct Namespaces {
    tag: String,
    network: [u8; 3],
    nodes: Vec<i32>,
    /// Whether rules that drop packets, and rules that delay them, have been added since the links
    /// were last healed.
    has_losses: Cell<bool>,
    has_delays: Cell<bool>,
    met: RefCell<BTreeMap<&'static str, u64>>,
}

fn runs(program: &str, arguments: &[&str]) -> bool {
    let tried = Command::new(program).args(arguments).output();
    tried.is_ok_and(|output| output.status.success())
}

/// Returns the reason why packets cannot be delayed on this machine, if there is one.
pub(in crate::fault) fn obstacle_to_delays() -> Option<&'static str> {
    let root = ["--net", "tc", "qdisc", "add", "dev", "lo"];
    let is_possible = runs(
        "unshare",
        &[&root[..], &["root", "handle", "1:", "htb"]].concat(),
    );
    (!is_possible).then_some("this kernel has no HTB queues, or there is no tc (Debian: iproute2)")
}

/// Returns the reason why this process cannot create namespaces and rules, if there is one.
pub(super) fn obstacle() -> Option<&'static str> {
    if !rustix::process::geteuid().is_root() {
        Some("only root may make network namespaces")
    } else if !runs("ip", &["-V"]) {
        Some("there is no ip (Debian: iproute2)")
    } else if !runs("nft", &["--version"]) {
        Some("there is no nft (Debian: nftables)")
    // An unnamed namespace disappears when its process exits.
    } else if !runs(
        "unshare",
        &["--net", "nft", "add", "table", "inet", "ottla"],
    ) {
        Some("this machine lets nobody make network namespaces with rules")
    } else {
        None
    }
}

impl Namespaces {
    pub(super) fn create(nodes: &[i32], guard: &mut Guard) -> Result<Self> {
        // The lock also keeps other threads from choosing the same addresses before the bridge has
        // its route.
        static SERIAL: Mutex<u8> = Mutex::new(0);
        let mut serial = SERIAL.lock();
        *serial = serial.wrapping_add(1);
        let here = Self {
            tag: format!("{:x}{:02x}", process::id(), *serial),
            network: free_network()?,
            nodes: nodes.to_vec(),
            has_losses: Cell::new(false),
            has_delays: Cell::new(false),
            met: RefCell::default(),
        };
        let bridge = here.bridge();
        ip(&["link", "add", &bridge, "type", "bridge"])?;
        guard.made(&Made::Link(bridge.clone()))?;
        let address = format!("{}/24", here.host(CLIENTS));
        ip(&["addr", "add", &address, "dev", &bridge])?;
        ip(&["link", "set", &bridge, "up"])?;
        let has_queues = obstacle_to_delays().is_none();
        for &node in nodes {
            here.add_node(node, has_queues, guard)
                .with_context(|| format!("make the network of node {node}"))?;
        }
        Ok(here)
    }

    pub(super) fn address(&self, node: i32) -> Ipv4Addr {
        self.host(u8::try_from(node).unwrap_or(0).saturating_add(10))
    }

    pub(super) fn command(&self, node: i32, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("ip");
        // `ip` execs the program, so the child's process id is the node's.
        command
            .args(["netns", "exec", &self.namespace(node)])
            .arg(program);
        command
    }

    pub(super) fn cut(&self, from: i32, to: i32, traffic: Traffic) -> Result<()> {
        let sender = self.address(from);
        let rules = match traffic {
            Traffic::Everything => rule(sender, "drop"),
            Traffic::Records => between(sender, CLIENTS_PORT),
        };
        self.nft(to, &rules)
    }

    pub(super) fn lose(&self, from: i32, to: i32, percent: u8) -> Result<()> {
        self.has_losses.set(true);
        let lost = format!("{} counter drop", some(percent));
        self.nft(to, &rule(self.address(from), &lost))
    }

    /// Delays a share of the packets. The sender's rule puts them into the narrow queue, where they
    /// wait while the other packets overtake them.
    pub(super) fn delay(&self, from: i32, to: i32, percent: u8) -> Result<()> {
        self.has_delays.set(true);
        let to = self.address(to);
        let rule = format!(
            "add rule inet ottla output ip daddr {to} {} counter meta priority set {NARROW}\n",
            some(percent)
        );
        self.nft(from, &rule)
    }

    pub(super) fn close(
        &self,
        node: i32,
        port: Port,
        direction: Direction,
        how: Rejection,
    ) -> Result<()> {
        let port = match port {
            Port::Clients => CLIENTS_PORT,
            Port::Quorum => QUORUM_PORT,
        };
        let chain = match direction {
            Direction::In => "input iif",
            Direction::Out => "output oif",
        };
        let verdict = match how {
            Rejection::Refuse => "reject with tcp reset",
            Rejection::Drop => "drop",
        };
        let rule = format!("add rule inet ottla {chain} eth0 tcp dport {port} {verdict}\n");
        self.nft(node, &rule)
    }

    pub(super) fn cut_clients(&self, node: i32) -> Result<()> {
        let clients = self.host(CLIENTS);
        let both = format!(
            "add rule inet ottla input ip saddr {clients} drop\n\
             add rule inet ottla output ip daddr {clients} drop\n"
        );
        self.nft(node, &both)
    }

    pub(super) fn met(&self) -> BTreeMap<&'static str, u64> {
        self.met.borrow().clone()
    }

    pub(super) fn heal(&self) -> Result<()> {
        let has_losses = self.has_losses.take();
        let has_delays = self.has_delays.take();
        let heal = |node: &i32| {
            if has_losses || has_delays {
                self.count_packets(*node)?;
            }
            self.nft(*node, "flush table inet ottla\n")?;
            if has_delays {
                // Discard the queued packets, which would otherwise arrive seconds later.
                self.tc(*node, &format!("qdisc del dev eth0 parent {NARROW}"))?;
                self.add_packet_limit(*node)?;
            }
            Ok(())
        };
        // A failure on one node must not leave the other nodes cut off.
        let healed: Vec<_> = self.nodes.iter().map(heal).collect();
        healed.into_iter().collect()
    }

    /// Adds the packet counters of a node's rules to the run's events.
    fn count_packets(&self, node: i32) -> Result<()> {
        let listed = self
            .command(node, "nft")
            .args(["list", "table", "inet", "ottla"])
            .output();
        let listed = listed.context("run nft")?.stdout;
        let mut met = self.met.borrow_mut();
        for (event, packets) in String::from_utf8_lossy(&listed).lines().filter_map(counted) {
            *met.entry(event).or_default() += packets;
        }
        Ok(())
    }

    fn add_node(&self, node: i32, has_queues: bool, guard: &mut Guard) -> Result<()> {
        let namespace = self.namespace(node);
        let link = self.link(node);
        let bridge = self.bridge();
        ip(&["netns", "add", &namespace])?;
        guard.made(&Made::Namespace(namespace.clone()))?;
        let peer = ["peer", "name", "eth0", "netns", &namespace];
        ip(&[&["link", "add", &link, "type", "veth"], &peer[..]].concat())?;
        // The link would disappear with its namespace, but sockets whose peers do not answer keep
        // the namespace alive for minutes.
        guard.made(&Made::Link(link.clone()))?;
        ip(&["link", "set", &link, "master", &bridge, "up"])?;
        let address = format!("{}/24", self.address(node));
        let inside = ["-n", namespace.as_str()];
        let within = |arguments: &[&str]| ip(&[&inside, arguments].concat());
        within(&["addr", "add", &address, "dev", "eth0"])?;
        within(&["link", "set", "lo", "up"])?;
        within(&["link", "set", "eth0", "up"])?;
        let chain = "add table inet ottla\n\
                     add chain inet ottla input { type filter hook input priority 0 ; }\n\
                     add chain inet ottla output { type filter hook output priority 0 ; }\n";
        self.nft(node, chain)?;
        if has_queues {
            self.add_narrow_queue(node)?;
        }
        Ok(())
    }

    /// Adds the queue for delayed packets. It stays unused until a rule sends packets to it.
    fn add_narrow_queue(&self, node: i32) -> Result<()> {
        self.tc(node, "qdisc add dev eth0 root handle 1: htb default 0")?;
        let class = format!("class add dev eth0 parent 1: classid {NARROW} htb rate {NARROW_RATE}");
        self.tc(node, &class)?;
        self.add_packet_limit(node)
    }

    /// Limits the number of packets in the narrow queue.
    fn add_packet_limit(&self, node: i32) -> Result<()> {
        let limit =
            format!("qdisc add dev eth0 parent {NARROW} handle 2: pfifo limit {NARROW_PACKETS}");
        self.tc(node, &limit)
    }

    fn tc(&self, node: i32, command: &str) -> Result<()> {
        let namespace = self.namespace(node);
        let arguments: Vec<_> = ["-n", &namespace]
            .into_iter()
            .chain(command.split(' '))
            .collect();
        run("tc", &arguments)
    }

    fn nft(&self, node: i32, script: &str) -> Result<()> {
        let mut command = self.command(node, "nft");
        command.args(["-f", "-"]).stdin(Stdio::piped());
        let mut child = command.spawn().context("run ip netns exec")?;
        if let Some(mut pipe) = child.stdin.take() {
            pipe.write_all(script.as_bytes())
                .context("write to nft; is it installed?")?;
        }
        let status = child.wait().context("wait for nft")?;
        ensure!(
            status.success(),
            "nft ended with {status}; is it installed?"
        );
        Ok(())
    }

    fn host(&self, last: u8) -> Ipv4Addr {
        let [a, b, c] = self.network;
        Ipv4Addr::new(a, b, c, last)
    }

    /// The names of interfaces have at most 15 bytes.
    fn bridge(&self) -> String {
        format!("of{}", self.tag)
    }

    fn link(&self, node: i32) -> String {
        format!("of{}n{node}", self.tag)
    }

    fn namespace(&self, node: i32) -> String {
        format!("ottla-{}-{node}", self.tag)
    }
}

/// Parses a listed rule into its event (lost or late packets) and its packet count.
fn counted(rule: &str) -> Option<(&'static str, u64)> {
    let (_, count) = rule.split_once("counter packets ")?;
    let count = count.split(' ').next()?.parse().ok()?;
    let event = if rule.trim_end().ends_with("drop") {
        met::LOST_PACKET
    } else {
        met::LATE_PACKET
    };
    Some((event, count))
}

/// The nftables expression that matches `percent` percent of the packets. It is empty for 100,
/// because nft rejects a comparison that is always true.
fn some(percent: u8) -> String {
    if percent < 100 {
        format!("numgen random mod 100 < {percent}")
    } else {
        String::new()
    }
}

/// The rules that drop a sender's packets if their source or destination port is `port`.
fn between(from: Ipv4Addr, port: u16) -> String {
    let drop = |end| rule(from, &format!("tcp {end} {port} drop"));
    drop("sport") + &drop("dport")
}

/// The rule that applies `verdict` to the packets of one sender.
fn rule(from: Ipv4Addr, verdict: &str) -> String {
    format!("add rule inet ottla input ip saddr {from} {verdict}\n")
}

/// Finds a /24 subnet that appears in no route of this host.
fn free_network() -> Result<[u8; 3]> {
    let routes = Command::new("ip").args(["-4", "route"]).output();
    let routes = routes.context("run ip; is it installed?")?.stdout;
    let routes = String::from_utf8_lossy(&routes);
    for offset in 0..NETWORK_TRIES {
        let number = process::id().wrapping_add(offset);
        let [.., high, low] = number.to_be_bytes();
        let network = [10, 128 | (high & 0x3f), low];
        let prefix = format!("10.{}.{}.", network[1], network[2]);
        if !routes.contains(&prefix) {
            return Ok(network);
        }
    }
    bail!("no network 10.128.0.0/10 is free")
}

fn ip(arguments: &[&str]) -> Result<()> {
    run("ip", arguments)
}

fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let output = Command::new(program).args(arguments).output();
    let output = output.with_context(|| format!("run {program}; is it installed?"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{program} {}: {}",
        arguments.join(" "),
        said.trim()
    );
    Ok(())
}
