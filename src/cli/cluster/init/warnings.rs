//! What is probably a mistake in a cluster's layout, although its files can be written.

use std::collections::BTreeSet;

use ottla_cli_base::output::joined;

use super::directory::MANIFEST;
use super::layout::{Host, Layout, Node};
use super::server;
use super::steps::Run;

/// `named` are the hosts on the command line.
pub(super) fn of(run: &Run<'_>, named: &[Host]) -> Vec<String> {
    let layout = run.layout;
    let mut warnings = Vec::new();
    if !run.added().is_empty() {
        warnings.extend(of_growth(run, named));
    }
    let has_rack =
        |node: &Node| node.rack.is_some() || layout.settings_of(node).contains_key("broker.rack");
    if layout.nodes.iter().any(has_rack) {
        for Node { host, .. } in layout.nodes.iter().filter(|it| !has_rack(it)) {
            warnings.push(format!(
                "{host} has no rack, unlike other nodes: run this command again with {host}=RACK"
            ));
        }
    }
    warnings.extend(of_advertised_listeners(layout));
    warnings.extend(of_taken_ports(layout));
    let mut dropped = BTreeSet::new();
    for difference in run.differences() {
        dropped.extend(&difference.old.listener_names() - &difference.new.listener_names());
    }
    for name in dropped {
        warnings.push(format!("this removes the listener {name}: to keep it, list it beside the new one in each setting, with a comma"));
    }
    if server::quorum_protocol(layout).is_none() {
        warnings.push(format!(
            "the quorum's port is not encrypted, because {} lacks {}",
            server::PROTOCOLS,
            server::QUORUM_PROTOCOL
        ));
    }
    warnings
}

fn of_growth(run: &Run<'_>, named: &[Host]) -> Vec<String> {
    let Layout { nodes: known, .. } = run.before;
    let mut warnings = Vec::new();
    if run.layout.nodes.len() == 2 {
        warnings.push("two nodes cannot survive the loss of one: add a third".to_owned());
    }
    let hosts = known.iter().map(|it| &it.host);
    let unnamed: Vec<_> = hosts
        .filter(|host| named.iter().all(|it| it.name != **host))
        .collect();
    if (1..known.len()).contains(&unnamed.len()) {
        warnings.push(format!(
            "the cluster still has {}, because this command only adds nodes: if that was a typing error and no such node has ever \
             run, remove its entry from {MANIFEST} and run the command again",
            joined(&unnamed)
        ));
    }
    let edited = known
        .iter()
        .filter(|it| run.directory.edited.contains(&it.file(server::FILE)));
    let edited: Vec<_> = edited.map(|it| &it.host).collect();
    if !edited.is_empty() {
        warnings.push(format!(
            "you have edited the {} of {}, and a new node lacks those edits: give them to this command with --config",
            server::FILE,
            joined(&edited)
        ));
    }
    let mut own_keys = BTreeSet::new();
    own_keys.extend(known.iter().flat_map(|it| it.settings.keys()));
    for Node { host, settings, .. } in run.added() {
        for key in own_keys.iter().filter(|key| !settings.contains_key(**key)) {
            warnings.push(format!("other nodes have their own {key}: if {host} needs one too, add `--on {host} --config {key}=VALUE`"));
        }
    }
    warnings
}

fn of_advertised_listeners(layout: &Layout) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    let mut warnings = BTreeSet::new();
    for node in &layout.nodes {
        let advertised = layout.settings_of(node).remove("advertised.listeners");
        for listener in advertised
            .iter()
            .flat_map(|it| it.split(','))
            .map(str::trim)
        {
            if listener.contains("${") {
                // Each node resolves it by itself.
            } else if listener.contains('{') {
                warnings.insert(format!("the advertised listener {listener} has an unknown placeholder: use {{host}} or {{id}}"));
            } else if !seen.insert(listener.to_owned()) {
                warnings.insert(format!(
                    "several nodes advertise {listener}, so its clients reach only one of them: use {{host}} or {{id}}, or --on"
                ));
            }
        }
    }
    warnings
}

fn of_taken_ports(layout: &Layout) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    for node in &layout.nodes {
        let listeners = layout.settings_of(node).remove("listeners");
        for listener in listeners.iter().flat_map(|it| it.split(',')) {
            let port = listener
                .rsplit(':')
                .next()
                .and_then(|it| it.trim().parse().ok());
            if let Some(port) = port.filter(|it| [node.quorum_port, node.http_port].contains(it)) {
                warnings.insert(format!(
                    "a listener has the port {port}, which the nodes use for the quorum or for HTTP: choose another one"
                ));
            }
        }
    }
    warnings
}
