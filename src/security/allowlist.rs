//! The files, variables and token endpoints that a node lets mirrors use.
//!
//! Whoever creates a mirror also chooses the host that receives its credentials. The limits of the
//! config providers cannot serve here, because they have to admit the node's own passwords.

use std::path::{Component, Path};

use ottla_config::keys::broker_keys;
use ottla_config::keys::key::list_items;
use ottla_config::{Secret, StaticConfig};

use super::files::read_secret;

const KEY: &str = broker_keys::MIRROR_LOGIN_ALLOWLIST.name;

/// The default allows nothing.
#[derive(Clone, Debug, Default)]
pub struct Allowlist {
    items: String,
    proxy: Option<Secret>,
}

impl Allowlist {
    pub fn of(node: &StaticConfig) -> Self {
        let proxy = node.text(broker_keys::SASL_OAUTHBEARER_PROXY_URL.name);
        let proxy = proxy.map(str::trim).filter(|url| !url.is_empty());
        Self {
            items: node.text(KEY).unwrap_or_default().to_owned(),
            proxy: proxy.map(|url| url.to_owned().into()),
        }
    }

    /// The URL of the proxy through which the node reaches the token endpoints.
    pub const fn proxy(&self) -> Option<&Secret> {
        self.proxy.as_ref()
    }

    /// # Errors
    /// The list does not have exactly this URL. The message leaves it out, because it may hold a
    /// password.
    pub fn check_endpoint(&self, url: &str) -> Result<(), String> {
        self.check(url, "the URL of the token endpoint")
    }

    /// Reads `file:PATH` or `env:NAME`.
    ///
    /// # Errors
    /// It is not allowed, or has no text. The message does not reveal whether a forbidden file
    /// exists.
    pub fn read(&self, reference: &str) -> Result<Secret, String> {
        match reference.split_once(':') {
            Some(("file", path)) => self.read_file(Path::new(path), reference),
            Some(("env", name)) => {
                self.check(reference, reference)?;
                let text = std::env::var(name).ok().filter(|text| !text.is_empty());
                text.map(Secret::from)
                    .ok_or_else(|| format!("the broker has no variable {name}"))
            }
            _ => Err("a reference must be ${broker:file:PATH} or ${broker:env:NAME}".to_owned()),
        }
    }

    fn check(&self, item: &str, name: &str) -> Result<(), String> {
        if list_items(&self.items).contains(&item) {
            Ok(())
        } else {
            Err(refusal(name))
        }
    }

    fn read_file(&self, path: &Path, reference: &str) -> Result<Secret, String> {
        let items = list_items(&self.items).into_iter();
        let roots = items
            .filter_map(|it| it.strip_prefix("file:"))
            .map(Path::new)
            .filter(|root| root.is_absolute());
        if !roots.clone().any(|root| path.starts_with(root))
            || path.components().any(|it| it == Component::ParentDir)
        {
            return Err(refusal(reference));
        }
        let real = path
            .canonicalize()
            .map_err(|error| format!("read {reference}: {error}"))?;
        if !roots
            .flat_map(Path::canonicalize)
            .any(|root| real.starts_with(root))
        {
            return Err(refusal(&format!("the target of the link {reference}")));
        }
        // A pipe would block the thread for ever.
        if !real.is_file() {
            return Err(format!("{reference} is not a regular file"));
        }
        read_secret(&real).map_err(|error| error.to_string())
    }
}

fn refusal(name: &str) -> String {
    format!("{name} is not allowed: add it to {KEY} in the configuration of every broker")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_listed_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let file = |name: &str| format!("file:{}", at(name).display());
        std::fs::create_dir(at("open")).unwrap();
        std::fs::write(at("open/a"), "public\n").unwrap();
        std::fs::write(at("open-not"), "private").unwrap();
        std::os::unix::fs::symlink(at("open/a"), at("open/in")).unwrap();
        std::os::unix::fs::symlink(at("open-not"), at("open/out")).unwrap();
        let list = Allowlist {
            items: format!("file:, {},env:A,https://a/t", file("open")),
            proxy: None,
        };
        assert_eq!(list.read(&file("open/in")).unwrap().expose(), "public");
        for name in [
            "open-not",
            "open/../open-not",
            "open/../absent",
            "open/out",
            "absent",
        ] {
            assert!(list.read(&file(name)).unwrap_err().contains(KEY), "{name}");
        }
        assert!(list.read("env:AB").unwrap_err().contains(KEY));
        assert!(list.check_endpoint("https://a/t/../u").is_err());
        assert!(Allowlist::default().read(&file("open/a")).is_err());
    }
}
