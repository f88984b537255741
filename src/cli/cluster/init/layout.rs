//! The nodes and settings of a cluster, accumulated over all runs of `ottla cluster init`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context as _, Result, ensure};
use ottla_config::{Bracketed, REMOTE_STORAGE_URL};
use ottla_platform::collect::CollectTree as _;
use ottla_platform::shell::shell_word;
use ottla_raft::NodeId;
use ottla_raft::members::choose_voters;
use ottla_security::authority::is_host;
use serde::{Deserialize, Serialize};

use super::{Options, clients, directory, keys, provider, server};

/// The directory that the packaged systemd unit lets a node write to.
pub(super) const DEFAULT_DATA: &str = "/var/lib/ottla";
const HOST_PLACEHOLDER: &str = "{host}";
const ID_PLACEHOLDER: &str = "{id}";
const VOTERS_MAX: usize = 3;
/// A node's directory is named after its host, so a host must not have one of these names.
const RESERVED: [&str; 6] = [
    clients::ADMIN,
    clients::APPLICATIONS,
    clients::PROMETHEUS,
    directory::MANIFEST,
    keys::SECRETS,
    keys::TRUST_STORE,
];

/// `HOST` or `ID@HOST` on the command line, optionally followed by `=RACK`.
#[derive(Clone, Debug)]
pub(super) struct Host {
    id: Option<i32>,
    pub(super) name: String,
    rack: Option<String>,
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (text, rack) = match text.split_once('=') {
            Some((_, rack)) if rack.trim().is_empty() => return Err("expected a rack after the ="),
            Some((host, rack)) => (host, Some(rack.trim().to_owned())),
            None => (text, None),
        };
        let Some((id, name)) = text.split_once('@') else {
            return Ok(Self {
                id: None,
                name: host_name(text)?,
                rack,
            });
        };
        Ok(Self {
            id: Some(
                id.parse()
                    .map_err(|_| "expected the node's number before the @")?,
            ),
            name: host_name(name)?,
            rack,
        })
    }
}

pub(super) fn host_name(text: &str) -> Result<String, &'static str> {
    let name = text.trim_matches(['[', ']']).to_ascii_lowercase();
    is_host(&name)
        .then_some(name)
        .ok_or("expected a host name without a final dot, or an IP address; --port sets the port")
}

fn set(settings: &mut BTreeMap<String, String>, key: &str, value: &str) {
    if value.is_empty() {
        settings.remove(key);
    } else {
        settings.insert(key.to_owned(), value.to_owned());
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Node {
    pub(super) id: i32,
    pub(super) host: String,
    pub(super) data: String,
    pub(super) port: u16,
    pub(super) quorum_port: u16,
    pub(super) http_port: u16,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rack: Option<String>,
    /// These override the settings of all nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) settings: BTreeMap<String, String>,
}

impl Node {
    pub(super) fn address(&self, port: u16) -> String {
        format!("{}:{port}", Bracketed(&self.host))
    }

    /// The colons of an IPv6 address are replaced, because scp and config providers split paths at
    /// them.
    pub(super) fn directory(&self) -> String {
        self.host.replace(':', "_")
    }

    pub(super) fn file(&self, name: &str) -> String {
        format!("{}/{name}", self.directory())
    }

    fn with(&self, options: &Options) -> Self {
        Self {
            data: options.data.as_ref().unwrap_or(&self.data).clone(),
            port: options.port.unwrap_or(self.port),
            quorum_port: options.quorum_port.unwrap_or(self.quorum_port),
            http_port: options.http_port.unwrap_or(self.http_port),
            ..self.clone()
        }
    }

    fn check(&self) -> Result<()> {
        let host = &self.host;
        ensure!(host != "renew", "to renew the certificates, write --renew");
        ensure!(
            is_host(host) && !RESERVED.contains(&host.as_str()),
            "a node cannot be called {host}: use its full host name or its IP address"
        );
        ensure!(
            self.data.split(',').all(|it| it.starts_with('/')),
            "the data directory of {host} must be an absolute path, such as {DEFAULT_DATA}"
        );
        let ports = BTreeSet::from([self.port, self.quorum_port, self.http_port]);
        ensure!(
            ports.len() == 3 && !ports.contains(&0),
            "{host} needs three different ports above 0: check --port, --quorum-port and --http-port"
        );
        Ok(())
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Layout {
    /// The founders, and then the others in the order in which they were added.
    pub(super) nodes: Vec<Node>,
    /// The highest node id ever used. It is kept when that node is removed, because a cluster
    /// refuses the id of a decommissioned node.
    highest_id: Option<i32>,
    pub(super) aliases: Vec<String>,
    pub(super) settings: BTreeMap<String, String>,
    /// The file with the authority's key, relative to the cluster's directory. `None` if the
    /// operator supplies the certificates.
    pub(super) authority_key: Option<PathBuf>,
}

impl Layout {
    /// The nodes in `controller.quorum.voters`. They create a cluster only if none of them has one
    /// yet. Any other node can only join.
    pub(super) fn voters(&self) -> &[Node] {
        &self.nodes[..self.nodes.len().min(VOTERS_MAX)]
    }

    pub(super) fn has_store(&self) -> bool {
        self.settings.contains_key(REMOTE_STORAGE_URL)
    }

    /// Returns the layout after a run with these options.
    pub(super) fn with(&self, options: &Options) -> Result<Self> {
        let directory = options.directory.to_string_lossy();
        ensure!(
            directory.parse::<IpAddr>().is_err(),
            "the first argument is the directory for the files, as in `ottla cluster init prod {directory}`"
        );
        ensure!(
            !options.renew || !self.nodes.is_empty(),
            "{directory} has no {}, so there is nothing to renew: name the cluster's own directory, or see \"If the directory is lost\" \
             in docs/cluster-files.md",
            directory::MANIFEST
        );
        let mut next = self.clone();
        for host in &options.hosts {
            next.add(host, options)?;
        }
        if self.nodes.is_empty() {
            next.put_founders_first();
        }
        let last = next.nodes.last().with_context(|| {
            format!("{directory} has no cluster yet: name the nodes, as in `ottla cluster init {} h1 h2 h3`", shell_word(&directory))
        })?;
        ensure!(
            !options.hosts.is_empty() || last.with(options) == *last,
            "--data and the ports apply only to new nodes: to change a node, edit {}",
            directory::MANIFEST
        );
        let console = |node: &Node| format!("https://{}/", node.address(node.http_port));
        let consoles: Vec<_> = next.nodes.iter().map(console).collect();
        let begins_alone = self.nodes.is_empty() && next.nodes.len() == 1;
        if begins_alone {
            set(&mut next.settings, "flush.on.ack", "true");
        }
        if let Some(url) = &options.store {
            ensure!(
                !url.is_empty(),
                "--store is empty: give it a URL such as s3://BUCKET/PREFIX"
            );
            set(&mut next.settings, REMOTE_STORAGE_URL, url);
            set(&mut next.settings, "backup.enable", "true");
        }
        for setting in &options.config {
            next.configure(&options.on, &setting.key, &setting.value)?;
        }
        // The user has removed the setting, and a single node would turn it on by itself.
        if begins_alone && !next.settings.contains_key("flush.on.ack") {
            set(&mut next.settings, "flush.on.ack", "false");
        }
        options.provider.add_to(&mut next.settings, &consoles);
        provider::keep_tokens_of_applications(&self.settings, &mut next.settings);
        next.aliases.extend_from_slice(&options.alias);
        next.aliases.sort();
        next.aliases.dedup();
        if let Some(path) = &options.ca_key {
            next.authority_key = Some(std::path::absolute(path)?);
        } else if self.nodes.is_empty() && options.ca_cert.is_none() {
            next.authority_key = Some(keys::AUTHORITY.into());
        }
        next.check()?;
        Ok(next)
    }

    /// Spreads the founders over the racks. A later run must not choose others, because they could
    /// create a second cluster.
    fn put_founders_first(&mut self) {
        let id_of = |node: &Node| NodeId(node.id.unsigned_abs().into());
        let all: Vec<_> = self.nodes.iter().map(id_of).collect();
        let racks = self
            .nodes
            .iter()
            .filter_map(|it| Some((id_of(it), it.rack.clone()?)));
        let founders = choose_voters(BTreeSet::new(), &all, VOTERS_MAX, &racks.collect_tree());
        self.nodes
            .sort_by_key(|node| !founders.contains(&id_of(node)));
    }

    /// Changes a setting of these `hosts`, or of all nodes if there are none.
    fn configure(&mut self, hosts: &[String], key: &str, value: &str) -> Result<()> {
        let mut value = value.to_owned();
        // The protocols of further listeners must not change that of the quorum.
        if key == server::PROTOCOLS
            && !value.is_empty()
            && server::quorum_entry(&value).is_none()
            && let Some(entry) = server::quorum_protocol(self)
        {
            value = format!("{entry},{value}");
        }
        if hosts.is_empty() {
            set(&mut self.settings, key, &value);
        }
        for host in hosts {
            let node = self.nodes.iter_mut().find(|it| it.host == *host);
            let node = node.with_context(|| {
                format!("--on {host} is no node of this cluster: check the name")
            })?;
            set(&mut node.settings, key, &value);
        }
        Ok(())
    }

    /// The further settings of one node.
    pub(super) fn settings_of(&self, node: &Node) -> BTreeMap<String, String> {
        let host = Bracketed(&node.host).to_string();
        let id = node.id.to_string();
        let mut settings = BTreeMap::new();
        for (key, value) in self.settings.iter().chain(&node.settings) {
            settings.insert(
                key.clone(),
                value
                    .replace(HOST_PLACEHOLDER, &host)
                    .replace(ID_PLACEHOLDER, &id),
            );
        }
        settings
    }

    fn add(&mut self, host: &Host, options: &Options) -> Result<()> {
        if let Some(known) = self.nodes.iter_mut().find(|it| it.host == host.name) {
            ensure!(
                host.id.is_none_or(|id| id == known.id) && known.with(options) == *known,
                "{} is already node {}, with another id, port or data directory: to change it, edit {}",
                known.host,
                known.id,
                directory::MANIFEST
            );
            if host.rack.is_some() {
                known.rack.clone_from(&host.rack);
            }
            return Ok(());
        }
        let highest_id = self.nodes.iter().map(|it| it.id).max().max(self.highest_id);
        let id = host
            .id
            .unwrap_or_else(|| highest_id.map_or(1, |it| it.saturating_add(1)));
        self.highest_id = highest_id.max(Some(id));
        let rack = host.rack.clone();
        let host = host.name.clone();
        let node = match self.nodes.last() {
            Some(before) => Node {
                id,
                host,
                rack,
                settings: BTreeMap::new(),
                ..before.clone()
            },
            None => Node {
                id,
                host,
                rack,
                settings: BTreeMap::new(),
                data: DEFAULT_DATA.to_owned(),
                port: 9092,
                quorum_port: 9093,
                http_port: 9644,
            },
        };
        self.nodes.push(node.with(options));
        Ok(())
    }

    fn check(&self) -> Result<()> {
        for (index, node) in self.nodes.iter().enumerate() {
            node.check()?;
            for earlier in &self.nodes[..index] {
                ensure!(
                    earlier.id != node.id && earlier.host != node.host,
                    "{}@{} and {}@{} need different ids and hosts",
                    earlier.id,
                    earlier.host,
                    node.id,
                    node.host
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    /// The layout after some runs, which are separated by semicolons.
    pub(in super::super) fn after(runs: &str) -> Result<Layout> {
        runs.split(';').try_fold(Layout::default(), |layout, run| {
            let words = ["init", "prod"].into_iter().chain(run.split_whitespace());
            layout.with(&Line::try_parse_from(words)?.options)
        })
    }

    #[test]
    fn a_later_run_changes_no_earlier_node() {
        let layout = after("0@a B --port 1; a b; c --data /c; 9@d e").unwrap();
        let nodes: Vec<_> = layout
            .nodes
            .iter()
            .map(|it| format!("{}@{}{}", it.id, it.address(it.port), it.data))
            .collect();
        assert_eq!(
            nodes.join(" "),
            "0@a:1/var/lib/ottla 1@b:1/var/lib/ottla 2@c:1/c 9@d:1/c 10@e:1/c"
        );
    }

    #[test]
    fn only_the_first_run_chooses_the_founders_by_their_racks() {
        for (runs, founders) in [
            ("a=x b=x c=y d=y e=z f=z", [1, 3, 5]),
            ("a=x b=x c=x 9@d=y", [1, 2, 9]),
            ("a b c d", [1, 2, 3]),
            ("a b c d; a=x b=x c=y d=z", [1, 2, 3]),
            ("a=x b=x c=y; d=z", [1, 2, 3]),
        ] {
            let layout = after(runs).unwrap();
            assert!(
                layout.voters().iter().map(|it| it.id).eq(founders),
                "{runs}"
            );
        }
        let nodes = after("a b=Y; a=x b c").unwrap().nodes;
        assert!(
            nodes
                .iter()
                .map(|it| it.rack.as_deref())
                .eq([Some("x"), Some("Y"), None])
        );
    }

    #[test]
    fn a_cluster_that_began_alone_keeps_waiting_for_the_disk() {
        for (runs, value) in [
            ("a", Some("true")),
            ("a; b c", Some("true")),
            ("a b c", None),
            ("a; -c flush.on.ack=", None),
            ("a -c flush.on.ack=", Some("false")),
        ] {
            let settings = after(runs).unwrap().settings;
            assert_eq!(
                settings.get("flush.on.ack").map(String::as_str),
                value,
                "{runs}"
            );
        }
    }

    #[test]
    fn mistakes_are_refused_with_their_cause() {
        for (runs, cause) in [
            ("", "has no cluster yet"),
            ("a --renew", "nothing to renew"),
            ("a --on b -c x=y", "is no node"),
            ("a:9092", "--port sets the port"),
            ("a=", "expected a rack"),
            ("../a", "expected a host name"),
            ("a; renew", "write --renew"),
            ("secrets", "cannot be called"),
            ("a; 1@b", "different ids"),
            ("a; 2@a", "already node 1"),
            ("a; a b --data /other", "already node 1"),
            ("a; --data /other", "only to new nodes"),
            ("a --data here", "absolute path"),
            ("a --port 9093", "different ports"),
        ] {
            let error = after(runs).unwrap_err().to_string();
            assert!(error.contains(cause), "{runs}: {error}");
        }
    }
}
