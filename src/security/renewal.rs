//! Keeps a node's certificates up to date, with their files and with the stores that
//! `kafka-configs` has set for this node.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::keys::broker_keys;
use ottla_config::security::tls::{Store, TlsConfig, store_key};
use ottla_config::{NodeConfig, Overrides, StaticConfig};
use ottla_metadata::{BrokerId, Publisher};
use ottla_telemetry::problems::{Code, Problem, Reporter};

use super::SetupError;
use super::tls::replacement::Conditions;
use super::tls::{ClientTls, ServerTls};

/// How often the files are compared with what was loaded.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The TLS of one listener.
#[derive(Debug)]
pub(super) struct FollowedListener {
    pub(super) listener: String,
    /// The configuration at the start.
    pub(super) config: TlsConfig,
    pub(super) server: Arc<ServerTls>,
    /// Set if this node connects to the same listener of other nodes.
    pub(super) client: Option<Arc<ClientTls>>,
}

impl FollowedListener {
    fn problem(&self) -> Option<Problem> {
        let of_client = || self.client.as_ref()?.failure();
        let name = &self.listener;
        let error = self.server.failure().or_else(of_client)?;
        let message = format!("the listener {name} still uses its previous certificates: {error}");
        Some(Problem::new(Code::CertificateNotLoaded, message).affecting("listener", [name]))
    }
}

#[derive(Debug)]
pub(super) struct Renewal {
    node: BrokerId,
    values: StaticConfig,
    metadata: Publisher,
    pub(super) listeners: Vec<FollowedListener>,
}

impl Renewal {
    pub(super) fn new(node: &NodeConfig, metadata: Publisher) -> Self {
        Self {
            node: node.node_id,
            values: StaticConfig::clone(&node.values),
            metadata,
            listeners: Vec::new(),
        }
    }

    pub(super) async fn follow(self: Arc<Self>, mut reporter: Reporter) {
        loop {
            tokio::time::sleep(FILE_CHECK_INTERVAL).await;
            self.refresh();
            let problems = self.listeners.iter().filter_map(FollowedListener::problem);
            reporter.replace(problems.collect(), Vec::new());
        }
    }

    pub(super) fn refresh(&self) {
        let overrides = self.overrides();
        for one in &self.listeners {
            let name = &one.listener;
            // `check` has refused settings that do not resolve, unless the node's file has changed
            // since.
            let config = self.wanted(one, &overrides).ok();
            one.server
                .refresh(config.as_ref(), &format!("listener {name}"));
            if let Some(client) = &one.client {
                let role = format!("connections to the listener {name} of other nodes");
                client.refresh(config.as_ref(), &role);
            }
        }
    }

    /// This node's dynamic settings.
    pub(super) fn overrides(&self) -> Overrides {
        let image = self.metadata.load();
        image
            .broker_overrides(self.node)
            .cloned()
            .unwrap_or_default()
    }

    fn wanted(
        &self,
        one: &FollowedListener,
        overrides: &Overrides,
    ) -> Result<TlsConfig, SetupError> {
        let given = |name: &str| {
            let dynamic = overrides.get(name).filter(|_| store_key(name).is_some());
            dynamic
                .cloned()
                .or_else(|| self.values.text(name).map(str::to_owned))
        };
        Ok(one.config.with_stores(&one.listener, &given)?)
    }

    /// Checks that this node could work with `overrides` as its dynamic settings.
    pub(super) fn check(&self, overrides: &Overrides) -> Result<(), SetupError> {
        let present = self.overrides();
        let changed = overrides
            .iter()
            .filter(|(name, value)| present.get(*name) != Some(*value));
        for (name, value) in changed {
            let Some((listener, _)) = store_key(name) else {
                continue;
            };
            let mut names = self
                .listeners
                .iter()
                .map(|one| one.listener.to_ascii_lowercase());
            if !names.any(|name| name == listener) {
                return Err(SetupError::content(
                    name,
                    "must name a TLS listener of this node, in lower case",
                ));
            }
            if ottla_config::source::providers::has_placeholder(value) {
                return Err(SetupError::content(
                    name,
                    "has a placeholder, and config providers work only in the settings that a node starts with",
                ));
            }
        }
        let allows = |key| self.values.text(key) == Some("true");
        for one in &self.listeners {
            let config = self.wanted(one, overrides)?;
            // Opening a pipe or a device could block the thread that renews all certificates.
            for store in config.identity.iter().chain(&config.trust) {
                if matches!(store, Store::File(path) if path.exists() && !path.is_file()) {
                    return Err(SetupError::content(store, "is not a regular file"));
                }
            }
            let conditions = Conditions {
                keeps_subject: !allows(broker_keys::SSL_ALLOW_DN_CHANGES.name),
                keeps_host_names: !allows(broker_keys::SSL_ALLOW_SAN_CHANGES.name),
                is_between_nodes: one.client.is_some(),
            };
            one.server.check_replacement(config, conditions)?;
        }
        Ok(())
    }
}
