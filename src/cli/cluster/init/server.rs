//! The configuration file of one node.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use ottla_cli_base::output::joined;
use ottla_config::source::file::OWN_DIRECTORY;
use ottla_config::source::providers::has_placeholder;
use ottla_config::{NodeConfig, Sources, is_loopback};

use super::directory::MANIFEST;
use super::keys::{
    ADMIN_PASSWORD, ALTERNATE_SECRET, CLUSTER_SECRET, KEY_STORE, PASSPHRASE, TRUST_STORE,
};
use super::layout::{Layout, Node};
use super::properties::Properties;
use super::provider;

pub(super) const FILE: &str = "server.properties";

pub(super) const PROTOCOLS: &str = "listener.security.protocol.map";
pub(super) const QUORUM_PROTOCOL: &str = "CONTROLLER:SSL";
const PASSPHRASE_KEY: &str = "backup.passphrase";
pub(super) const TITLE: &str = "from `ottla cluster init`.";

/// The quorum's entry in a value of [`PROTOCOLS`].
pub(super) fn quorum_entry(protocols: &str) -> Option<String> {
    let mut entries = protocols
        .split(',')
        .map(|it| it.trim().to_ascii_uppercase());
    entries.find(|it| it.starts_with("CONTROLLER:"))
}

pub(super) fn quorum_protocol(layout: &Layout) -> Option<String> {
    quorum_entry(
        layout
            .settings
            .get(PROTOCOLS)
            .map_or(QUORUM_PROTOCOL, String::as_str),
    )
}

/// Returns the file's text and its meaning. Fails if a node would not start with the operator's
/// settings.
pub(super) fn properties(
    layout: &Layout,
    node: &Node,
    has_alternate_secret: bool,
) -> Result<(String, NodeConfig)> {
    let mut file = Properties::default();
    add_identity(&mut file, layout, node);
    let mut settings = layout.settings_of(node);
    for (key, generated) in file.settings() {
        let Some(given) = settings.get_mut(&key) else {
            continue;
        };
        match key.as_str() {
            "listeners" | "advertised.listeners"
                if given
                    .to_ascii_uppercase()
                    .split(',')
                    .any(|it| it.trim().starts_with("SASL_SSL:")) => {}
            "listeners" | "advertised.listeners" => *given = format!("{generated},{given}"),
            _ => bail!(
                "--config cannot set {key}: use the flags for new nodes, or edit the node's entry in {MANIFEST}"
            ),
        }
    }
    if settings.contains_key("listeners")
        && !settings.contains_key("security.inter.broker.protocol")
    {
        file.set("inter.broker.listener.name", "SASL_SSL");
    }
    add_security(&mut file, layout);
    if has_alternate_secret {
        file.set(
            "cluster.secret.alternate.file",
            format!("{OWN_DIRECTORY}/{ALTERNATE_SECRET}"),
        );
    }
    file.section("Further settings. docs/reference/settings.md lists them all.");
    for (key, value) in &settings {
        file.set(key, value);
    }
    if layout.has_store() && !settings.contains_key(PASSPHRASE_KEY) {
        file.section("The passphrase encrypts the users' credentials in backups.");
        add_secret(&mut file, &settings, PASSPHRASE_KEY, PASSPHRASE);
    }
    if provider::is_configured(&settings) {
        add_provider(&mut file, &settings);
    }
    // Only the node's own machine can resolve a placeholder. A provider is refused without its
    // secret, so that gets a stand-in.
    let flags = file
        .settings()
        .filter_map(|(key, value)| match has_placeholder(&value) {
            true if key == provider::SECRET_KEY => {
                Some((key, "the secret of the client".to_owned()))
            }
            true => None,
            false => Some((key, value)),
        });
    let config = NodeConfig::load(&Sources {
        flags: flags.collect(),
        ..Sources::default()
    })?;
    Ok((file.to_string(), config))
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
    file.section(&format!(
        "The node on {}, {TITLE} Change it with that command.",
        node.host
    ));
    if let Some(rack) = &node.rack {
        file.set("broker.rack", rack);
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
    file.set(PROTOCOLS, QUORUM_PROTOCOL);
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

fn add_provider(file: &mut Properties, settings: &BTreeMap<String, String>) {
    file.section("People sign in through oidc.issuer. Applications can keep their passwords.");
    if !settings.contains_key(provider::MECHANISMS_KEY) {
        file.set(provider::MECHANISMS_KEY, provider::MECHANISMS);
    }
    if provider::needs_secret_file(settings) {
        add_secret(file, settings, provider::SECRET_KEY, provider::SECRET_FILE);
    }
}

/// Takes the value of `key` from the file `name` beside the configuration.
fn add_secret(file: &mut Properties, settings: &BTreeMap<String, String>, key: &str, name: &str) {
    const PROVIDERS: &str = "config.providers";
    match settings.get(PROVIDERS) {
        Some(others) => file.set(PROVIDERS, format!("{others},secrets")),
        None => file.set(PROVIDERS, "secrets"),
    }
    file.set(
        "config.providers.secrets.class",
        "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
    );
    file.set(key, format!("${{secrets:{OWN_DIRECTORY}:{name}}}"));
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
            let (text, _) = properties(&layout, &layout.nodes[index], false).unwrap();
            assert!(
                text.contains(&format!("\ncontroller.quorum.{line}\n")),
                "{text}"
            );
        }
    }

    #[test]
    fn a_provider_adds_tokens_beside_passwords_and_keeps_its_secret_in_a_file() {
        let layout = after(
            "a b c --store s3://b/p; --oidc-issuer https://login --oidc-client-id o --oidc-allow *",
        )
        .unwrap();
        let (text, config) = properties(&layout, &layout.nodes[1], false).unwrap();
        for line in [
            "oidc.console.url=https://a:9644/,https://b:9644/,https://c:9644/",
            "config.providers=secrets",
            "oidc.client.secret=${secrets:${config.dir}:oidc.secret}",
        ] {
            assert_eq!(
                text.matches(&format!("\n{line}\n")).count(),
                1,
                "{line}: {text}"
            );
        }
        let sasl = &config.security.listeners[0].sasl;
        assert!(sasl.accepts_provider && sasl.mechanisms.len() == 3);
    }

    #[test]
    fn settings_with_which_no_node_would_start_are_refused() {
        for (run, cause) in [
            ("a -c node.id=7", "cannot set node.id"),
            ("a -c flush.on.akc=true", "flush.on.ack"),
            ("a --oidc-issuer https://a --oidc-client-id b", "oidc.allow"),
            (
                "a --oidc-issuer http://a --oidc-client-id b --oidc-allow *",
                "https://",
            ),
            ("a --store bucket", "remote.storage.url"),
        ] {
            let layout = after(run).unwrap();
            let error = properties(&layout, &layout.nodes[0], false).unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}
