//! The configuration file of one node.

use anyhow::{Result, bail};
use ottla_config::file::OWN_DIRECTORY;
use ottla_config::providers::has_placeholder;
use ottla_config::{NodeConfig, Sources, is_loopback};

use super::keys::{ADMIN_PASSWORD, CLUSTER_SECRET, KEY_STORE, PASSPHRASE, TRUST_STORE};
use super::layout::{Layout, Node};
use super::properties::Properties;
use crate::output::joined;

pub(super) const FILE: &str = "server.properties";

/// Fails if a node would not start with the operator's settings.
pub(super) fn properties(layout: &Layout, node: &Node) -> Result<String> {
    let mut file = Properties::default();
    add_identity(&mut file, layout, node);
    if let Some((key, _)) = file
        .settings()
        .find(|(key, _)| layout.settings.contains_key(key))
    {
        bail!(
            "--config cannot set {key} for all nodes: use the flags for new nodes, or edit each node's {FILE}"
        );
    }
    add_security(&mut file, layout);
    file.section("Further settings. docs/reference/settings.md lists them all.");
    for (key, value) in &layout.settings {
        file.set(key, value);
    }
    if layout.has_store() {
        add_passphrase(&mut file, layout);
    }
    // Only the node's own machine can resolve a placeholder.
    let flags = file.settings().filter(|(_, value)| !has_placeholder(value));
    NodeConfig::load(&Sources {
        flags: flags.collect(),
        ..Sources::default()
    })?;
    Ok(file.to_string())
}

fn add_identity(file: &mut Properties, layout: &Layout, node: &Node) {
    // On the machine itself, a host name often resolves to 127.0.1.1, or to a public address that
    // no interface has.
    let listen = |port| {
        if is_loopback(&node.host) {
            node.address(port)
        } else {
            format!(":{port}")
        }
    };
    let title = format!("The node on {}, from `ottla cluster init`.", node.host);
    match &node.rack {
        Some(rack) => {
            file.section(&title);
            file.set("broker.rack", rack);
        }
        None => file.section(&format!("{title} Add broker.rack to name its zone.")),
    }
    file.set("node.id", node.id);
    file.set("log.dirs", &node.data);

    file.section(
        "The ports for clients, for the console and the metrics, and for the metadata quorum.",
    );
    file.set("listeners", format!("SASL_SSL://{}", listen(node.port)));
    file.set(
        "advertised.listeners",
        format!("SASL_SSL://{}", node.address(node.port)),
    );
    file.set(
        "http.listener",
        format!("https://{}", listen(node.http_port)),
    );
    file.set("controller.quorum.listen", listen(node.quorum_port));

    let voters = layout.voters();
    if voters.contains(node) {
        let peers: Vec<_> = voters
            .iter()
            .map(|it| format!("{}@{}", it.id, it.address(it.quorum_port)))
            .collect();
        file.section("These nodes create the cluster when all of them run and none has data.");
        file.set("controller.quorum.voters", joined(&peers));
    } else {
        let addresses: Vec<_> = voters.iter().map(|it| it.address(it.quorum_port)).collect();
        file.section("This node joins the cluster of these nodes, and never creates one.");
        file.set("controller.quorum.join", joined(&addresses));
        file.set(
            "controller.quorum.advertise",
            node.address(node.quorum_port),
        );
    }
}

fn add_security(file: &mut Properties, layout: &Layout) {
    let beside = |name| format!("{OWN_DIRECTORY}/{name}");
    file.section(&format!("TLS. The node reloads these files when they change. {OWN_DIRECTORY} is the directory of this file."));
    file.set("ssl.keystore.location", beside(KEY_STORE));
    file.set("ssl.truststore.location", beside(TRUST_STORE));
    file.set("listener.security.protocol.map", "CONTROLLER:SSL");
    if !layout.aliases.is_empty() {
        // An IPv6 address needs no entry, and cannot have one.
        let names: Vec<_> = layout
            .aliases
            .iter()
            .filter(|it| !it.contains(':'))
            .collect();
        file.set("http.allowed.hosts", joined(&names));
    }

    file.section("Nodes prove the secret. Users log in and need ACLs. The audit log goes to the node's log, unless you name a file.");
    file.set("cluster.secret.file", beside(CLUSTER_SECRET));
    file.set("admin.password.file", beside(ADMIN_PASSWORD));
    file.set("super.users", "User:admin");
    file.set(
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    );
    file.set("audit.log", "journal");
}

fn add_passphrase(file: &mut Properties, layout: &Layout) {
    const PROVIDERS: &str = "config.providers";
    const KEY: &str = "backup.passphrase";
    if layout.settings.contains_key(KEY) {
        return;
    }
    file.section("The passphrase encrypts the users' credentials in backups.");
    match layout.settings.get(PROVIDERS) {
        Some(others) => file.set(PROVIDERS, format!("{others},secrets")),
        None => file.set(PROVIDERS, "secrets"),
    }
    file.set(
        "config.providers.secrets.class",
        "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
    );
    file.set(KEY, format!("${{secrets:{OWN_DIRECTORY}:{PASSPHRASE}}}"));
}

#[cfg(test)]
mod tests {
    use super::super::layout::tests::after;
    use super::*;

    #[test]
    fn no_node_of_a_grown_cluster_can_create_one_alone() {
        for (runs, index, line) in [
            ("a", 0, "voters=1@a:9093"),
            ("a; b", 0, "voters=1@a:9093,2@b:9093"),
            ("a; b; c d", 0, "voters=1@a:9093,2@b:9093,3@c:9093"),
            ("a b ::2; d", 3, "join=a:9093,b:9093,[::2]:9093"),
        ] {
            let layout = after(runs).unwrap();
            let text = properties(&layout, &layout.nodes[index]).unwrap();
            assert!(
                text.contains(&format!("\ncontroller.quorum.{line}\n")),
                "{text}"
            );
        }
    }

    #[test]
    fn settings_with_which_no_node_would_start_are_refused() {
        for (run, cause) in [
            ("a -c node.id=7", "cannot set node.id"),
            ("a -c flush.on.akc=true", "flush.on.ack"),
            ("a --store bucket", "remote.storage.url"),
        ] {
            let layout = after(run).unwrap();
            let error = properties(&layout, &layout.nodes[0]).unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}
