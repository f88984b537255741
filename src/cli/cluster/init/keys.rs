//! The certificate authority and the secrets of a cluster, and the files that each node gets from
//! them.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};
use ottla_config::security::tls::ClientAuth;
use ottla_config::{NodeConfig, Secret};
use ottla_security::authority::{Authority, is_host};
use ottla_security::files::read_secret;
use ottla_security::nonce;

use super::directory::Directory;
use super::layout::{Layout, Node};
use super::{Options, provider};

pub(super) const SECRETS: &str = "secrets";
/// The key and the certificate share a file, so that an interrupted run leaves both or neither.
pub(super) const AUTHORITY: &str = "secrets/authority.pem";
pub(super) const TRUST_STORE: &str = "ca.crt";
pub(super) const KEY_STORE: &str = "node.pem";
pub(super) const CLUSTER_SECRET: &str = "cluster.secret";
/// The operator creates this file for the time in which the shared secret changes.
pub(super) const ALTERNATE_SECRET: &str = "alternate.secret";
pub(super) const ADMIN_PASSWORD: &str = "admin.password";
pub(super) const PASSPHRASE: &str = "backup.passphrase";

pub(super) struct Keys<'a> {
    layout: &'a Layout,
    options: &'a Options,
    pub(super) authority: Authority,
    /// The key is read only to issue a certificate, so the operator can keep it offline otherwise.
    has_key: bool,
    pub(super) admin_password: Secret,
    /// The secrets that every node gets, by the names of their files.
    shared: Vec<(&'static str, Secret)>,
    /// When each node's certificate ends, in seconds since 1970.
    ends: Vec<i64>,
}

impl<'a> Keys<'a> {
    /// Reads the authority and the secrets from the directory, and creates those that it has never
    /// had.
    pub(super) fn load(
        directory: &mut Directory,
        layout: &'a Layout,
        options: &'a Options,
    ) -> Result<Self> {
        let known = known_authority(directory, options)?;
        let has_key = known.is_none();
        let authority = if let Some(authority) = known {
            authority
        } else {
            ensure!(
                layout.authority_key == Some(AUTHORITY.into()),
                "the certificate of your authority is not known: add --ca-cert"
            );
            let (authority, text) = Authority::create(&directory.name())?;
            directory.add_original(AUTHORITY, text.expose().to_owned());
            authority
        };
        if !directory.has_original(TRUST_STORE)? {
            directory.add_original(TRUST_STORE, authority.trust_store());
        }
        let mut own = |name| secret(directory, &format!("{SECRETS}/{name}"));
        let admin_password = own(ADMIN_PASSWORD)?;
        let mut shared = vec![
            (ADMIN_PASSWORD, admin_password.clone()),
            (CLUSTER_SECRET, own(CLUSTER_SECRET)?),
        ];
        if layout.has_store() {
            shared.push((PASSPHRASE, own(PASSPHRASE)?));
        }
        let of_provider = options.provider.secret(directory, layout)?;
        shared.extend(of_provider.map(|secret| (provider::SECRET_FILE, secret)));
        let alternate = directory.path(SECRETS).join(ALTERNATE_SECRET);
        if alternate.exists() {
            shared.push((ALTERNATE_SECRET, read_secret(&alternate)?));
        }
        for (name, secret) in shared
            .iter()
            .filter(|(name, _)| [CLUSTER_SECRET, PASSPHRASE].contains(name))
        {
            keep_former(directory, name, secret)?;
        }
        Ok(Self {
            layout,
            options,
            authority,
            has_key,
            admin_password,
            shared,
            ends: Vec::new(),
        })
    }

    pub(super) fn has_alternate_secret(&self) -> bool {
        self.shared
            .iter()
            .any(|(name, _)| *name == ALTERNATE_SECRET)
    }

    /// The date on which the first certificate of the equipped nodes ends.
    pub(super) fn first_end(&self) -> Option<String> {
        self.ends.iter().copied().min().map(date)
    }

    /// Gives a node the secrets, the trust store and a certificate.
    pub(super) fn equip(
        &mut self,
        directory: &mut Directory,
        node: &Node,
        config: &NodeConfig,
    ) -> Result<()> {
        for (name, secret) in &self.shared {
            directory.generate(&node.file(name), format!("{}\n", secret.expose()))?;
        }
        directory.generate(&node.file(TRUST_STORE), self.authority.trust_store())?;

        let file = node.file(KEY_STORE);
        let mut names = vec![node.host.clone()];
        names.extend_from_slice(&self.layout.aliases);
        for endpoint in config.advertised_endpoints(&node.host, |it| it.port) {
            if is_host(&endpoint.host) && !names.contains(&endpoint.host) {
                names.push(endpoint.host);
            }
        }
        check_names(directory, node, &names)?;
        if self.layout.authority_key.is_some() {
            warn_of_client_certificates(directory, config);
        }
        let present = directory.read(&file)?;
        let mut prospect = present.as_ref().and_then(|it| self.authority.prospect(it));
        if let Some(issued) = self.issue_if_due(directory, &file, &names)? {
            let new = self.authority.prospect(issued.expose().as_bytes());
            if let Some(objection) = new.as_ref().and_then(|it| it.objection.as_ref()) {
                ensure!(
                    self.is_known(directory, objection),
                    "{}",
                    refused_by_openssl(objection)
                );
            }
            directory.generate(&file, issued.expose().to_owned())?;
            if !directory.edited.contains(&file) {
                prospect = new;
            }
        }
        let Some(prospect) = prospect else {
            return Ok(());
        };
        self.ends.push(prospect.end);
        if let Some(objection) = prospect.objection {
            directory.warn(refused_by_openssl(&objection));
        } else if let Some(name) = prospect.ending_authority {
            directory.warn(format!(
                "the authority {name} expires on {}, and no renewal can last longer: see \"Change the authority\" in docs/security.md",
                date(prospect.end)
            ));
        }
        Ok(())
    }

    /// Whether the cluster has used this authority before, or its certificates have this fault too.
    fn is_known(&self, directory: &Directory, objection: &str) -> bool {
        let nodes = directory.layout().nodes.iter();
        let stores = nodes.filter_map(|it| directory.read(&it.file(KEY_STORE)).ok()?);
        let mut objections = stores.filter_map(|it| self.authority.prospect(&it)?.objection);
        directory.layout().authority_key == self.layout.authority_key
            || objections.any(|it| it == objection)
    }

    fn issue_if_due(
        &mut self,
        directory: &mut Directory,
        file: &str,
        names: &[String],
    ) -> Result<Option<Secret>> {
        let reason = match directory
            .read(file)?
            .map(|it| self.authority.check(&it, names))
        {
            Some(Ok(())) if !self.options.renew => return Ok(None),
            Some(Ok(())) => "was not renewed".to_owned(),
            Some(Err(reason)) => format!("is not usable: {reason}"),
            None => "is missing".to_owned(),
        };
        let Some(key) = &self.layout.authority_key else {
            directory.warnings.push(format!(
                "{} {reason}; put a key and a server certificate for {} into it, or add --ca-key",
                directory.path(file).display(),
                names.join(", ")
            ));
            return Ok(None);
        };
        if !self.has_key {
            let password = self
                .options
                .ca_password_file
                .as_deref()
                .map(read_secret)
                .transpose()?;
            self.authority
                .read_key(&locate(directory, key), password.as_ref())
                .map_err(|error| {
                    anyhow!(
                        error
                            .to_string()
                            .replace("ssl.key.password", "--ca-password-file")
                    )
                })
                .context("cannot sign with the authority's key (--ca-key)")?;
            self.has_key = true;
        }
        Ok(Some(self.authority.issue(names)?))
    }
}

/// Refuses a new node whose name Java rejects, and warns of any other such name.
fn check_names(directory: &mut Directory, node: &Node, names: &[String]) -> Result<()> {
    let known = &directory.layout().nodes;
    // A first run that finds a secret describes a cluster that already exists.
    let exists = known.iter().any(|it| it.host == node.host)
        || (known.is_empty() && directory.path(SECRETS).join(CLUSTER_SECRET).exists());
    for name in names.iter().filter(|it| it.contains('_')) {
        let objection = format!(
            "Java clients cannot use TLS with {name}, because of its underscore: use another name or an IP address"
        );
        ensure!(exists || *name != node.host, objection);
        directory.warn(objection);
    }
    Ok(())
}

fn date(second: i64) -> String {
    let time = jiff::Timestamp::from_second(second).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%F").to_string()
}

fn refused_by_openssl(objection: &str) -> String {
    format!(
        "clients with OpenSSL, such as librdkafka, refuse the nodes' certificates, because {objection}: use a valid authority; for a \
         cluster that exists, see \"Change the authority\" in docs/security.md"
    )
}

fn warn_of_client_certificates(directory: &mut Directory, config: &NodeConfig) {
    let security = &config.security;
    let between_brokers = security
        .listeners
        .iter()
        .filter(|it| it.name == config.inter_broker_listener);
    for listener in between_brokers.chain([&security.quorum]) {
        if listener
            .tls
            .as_ref()
            .is_some_and(|it| it.client_auth == ClientAuth::Required)
        {
            directory.warn(format!(
                "the nodes cannot connect to each other, because the listener {} requires client certificates, and theirs are only for \
                 servers: remove that setting, and set listener.name.NAME.ssl.client.auth for a further listener",
                listener.name
            ));
        }
    }
}

/// In a checkout on another machine, a key that was in or beside the directory has another path.
fn locate(directory: &Directory, key: &Path) -> PathBuf {
    let recorded = directory.path(key);
    let parts: Vec<_> = key.iter().collect();
    let moved = (1..parts.len()).map(|start| {
        directory
            .path("..")
            .join(PathBuf::from_iter(&parts[start..]))
    });
    let mut candidates = [recorded.clone()].into_iter().chain(moved);
    candidates.find(|it| it.exists()).unwrap_or(recorded)
}

/// The file with the earlier values of a secret, the latest last.
pub(super) fn former(name: &str) -> String {
    format!("{SECRETS}/{name}.old")
}

/// The nodes' files may be the last copies of a secret that the operator has replaced.
fn keep_former(directory: &mut Directory, name: &str, secret: &Secret) -> Result<()> {
    let nodes = directory.layout().nodes.iter();
    let mut present = nodes.filter_map(|it| read_secret(&directory.path(it.file(name))).ok());
    let Some(replaced) = present.find(|it| it.expose() != secret.expose()) else {
        return Ok(());
    };
    let file = former(name);
    let earlier = directory.read(&file)?.unwrap_or_default();
    let earlier = String::from_utf8_lossy(&earlier);
    let mut values: Vec<_> = earlier.lines().collect();
    if values.last() != Some(&replaced.expose()) {
        values.push(replaced.expose());
        directory.add_file(&file, values.join("\n") + "\n");
    }
    Ok(())
}

fn known_authority(directory: &mut Directory, options: &Options) -> Result<Option<Authority>> {
    let given = options
        .ca_cert
        .as_deref()
        .map(Authority::read)
        .transpose()?;
    for name in [TRUST_STORE, AUTHORITY] {
        if directory.has_original(name)? {
            let path = directory.path(name);
            let known = Authority::read(&path)?;
            ensure!(
                given.is_none_or(|it| known.trust_store().contains(&it.trust_store())),
                "{} has another authority than --ca-cert, and all clients trust that one: see \"Change the authority\" in docs/security.md",
                path.display()
            );
            return Ok(Some(known));
        }
    }
    Ok(given)
}

pub(super) fn secret(directory: &mut Directory, name: &str) -> Result<Secret> {
    if directory.has_original(name)? {
        return Ok(read_secret(&directory.path(name))?);
    }
    let secret = nonce();
    directory.add_original(name, format!("{secret}\n"));
    Ok(secret.into())
}
