//! The certificate authority and the secrets of a cluster, and the files that each node gets from
//! them.

use anyhow::{Context as _, Result, anyhow, ensure};
use ottla_config::Secret;
use ottla_security::authority::Authority;
use ottla_security::files::read_secret;
use ottla_security::nonce;

use super::Options;
use super::directory::Directory;
use super::layout::{Layout, Node};

pub(super) const SECRETS: &str = "secrets";
/// The key and the certificate share a file, so that an interrupted run leaves both or neither.
pub(super) const AUTHORITY: &str = "secrets/authority.pem";
pub(super) const TRUST_STORE: &str = "ca.crt";
pub(super) const KEY_STORE: &str = "node.pem";
pub(super) const CLUSTER_SECRET: &str = "cluster.secret";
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
        Ok(Self {
            layout,
            options,
            authority,
            has_key,
            admin_password,
            shared,
        })
    }

    /// Gives a node the secrets, the trust store and a certificate.
    pub(super) fn equip(&mut self, directory: &mut Directory, node: &Node) -> Result<()> {
        for (name, secret) in &self.shared {
            directory.generate(&node.file(name), format!("{}\n", secret.expose()))?;
        }
        directory.generate(&node.file(TRUST_STORE), self.authority.trust_store())?;

        let file = node.file(KEY_STORE);
        let mut names = vec![node.host.clone()];
        names.extend_from_slice(&self.layout.aliases);
        let reason = match directory
            .read(&file)?
            .map(|it| self.authority.check(&it, &names))
        {
            Some(Ok(())) if !self.options.renew => return Ok(()),
            Some(Ok(())) => "was not renewed".to_owned(),
            Some(Err(reason)) => format!("is not usable: {reason}"),
            None => "is missing".to_owned(),
        };
        let Some(key) = &self.layout.authority_key else {
            directory.warnings.push(format!(
                "{} {reason}; put a key and a server certificate for {} into it, or add --ca-key",
                directory.path(&file).display(),
                names.join(", ")
            ));
            return Ok(());
        };
        if !self.has_key {
            let password = self
                .options
                .ca_password_file
                .as_deref()
                .map(read_secret)
                .transpose()?;
            self.authority
                .read_key(&directory.path(key), password.as_ref())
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
        directory.generate(&file, self.authority.issue(&names)?.expose().to_owned())
    }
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
