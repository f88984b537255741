//! Reads the keys of the profile that `AWS_PROFILE` names from Amazon's shared files, which
//! `object_store` does not read.
//!
//! Without that variable no file is read, so that a forgotten file cannot replace the role of an
//! instance.

use std::collections::BTreeMap;
use std::path::PathBuf;

use object_store::aws::AwsCredential;
use ottla_config::RemoteConfig;

use crate::transport::variable;

/// Variables with credentials that take precedence over a profile.
const PREFERRED: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE"];

pub(super) struct Profile {
    pub(super) credential: AwsCredential,
    pub(super) region: Option<String>,
}

impl Profile {
    /// Returns the profile, unless there are other credentials or it has no keys.
    pub(super) fn find(config: &RemoteConfig) -> Option<Self> {
        let name = variable("AWS_PROFILE")?;
        if config.access_key.is_some() || PREFERRED.iter().any(|it| variable(it).is_some()) {
            return None;
        }
        let files = [
            read("AWS_CONFIG_FILE", "config"),
            read("AWS_SHARED_CREDENTIALS_FILE", "credentials"),
        ];
        let profile = Self::parse(&name, files.iter().flatten().map(String::as_str));
        if profile.is_none() {
            tracing::warn!(
                profile = name,
                "AWS_PROFILE has no effect, because that profile is missing, has no keys or assumes a role: set \
                 remote.storage.access.key and remote.storage.secret.key, or give the machine a role"
            );
        }
        profile
    }

    /// A later file overrides an earlier one.
    fn parse<'a>(name: &str, files: impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut values = BTreeMap::new();
        for text in files {
            values.append(&mut section(text, name));
        }
        // If a profile assumes a role, its keys belong to a different identity than that role.
        if values.contains_key("role_arn") {
            return None;
        }
        Some(Self {
            credential: AwsCredential {
                key_id: values.remove("aws_access_key_id")?,
                secret_key: values.remove("aws_secret_access_key")?,
                token: values.remove("aws_session_token"),
            },
            region: values.remove("region"),
        })
    }

    pub(super) fn secrets(&self) -> impl Iterator<Item = String> {
        let keys = [&self.credential.key_id, &self.credential.secret_key];
        keys.into_iter().chain(&self.credential.token).cloned()
    }
}

/// The text of the file that `path_variable` names, or else of the file `name` in `~/.aws`.
fn read(path_variable: &str, name: &str) -> Option<String> {
    let path = match variable(path_variable) {
        Some(path) => PathBuf::from(path),
        None => PathBuf::from(variable("HOME")?).join(".aws").join(name),
    };
    let text = ottla_config::source::file::read_text(&path);
    if let Err(error) = &text
        && path.exists()
    {
        tracing::warn!(
            error = error as &dyn std::error::Error,
            "cannot read a file of AWS_PROFILE"
        );
    }
    text.ok()
}

/// The values below `[NAME]` or `[profile NAME]`. Each is one word, which a comment may follow.
fn section(text: &str, name: &str) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    let mut is_inside = false;
    for line in text.split(['\r', '\n']).map(str::trim) {
        if let Some((title, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
            let title = title.trim();
            is_inside = title.strip_prefix("profile ").unwrap_or(title).trim() == name;
        } else if is_inside
            && let Some((key, rest)) = line.split_once('=')
            && let Some(value) = rest.split_whitespace().next()
        {
            values.insert(
                key.trim().to_ascii_lowercase(),
                value.trim_matches(['"', '\'']).to_owned(),
            );
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_takes_only_its_own_keys_from_both_files() {
        let config = "[profile a]\nregion = north # near\naws_access_key_id = old\n[profile role]\nrole_arn = x\n[profile sso]\nregion = y";
        let credentials = "[a] ; ours\r\nAWS_ACCESS_KEY_ID=id\r\naws_secret_access_key = \"key=\"\r\n# aws_session_token = old\r\n\
                           [role]\r\naws_access_key_id = other\r\naws_secret_access_key = other\r\naws_session_token = other";
        let parse = |name| Profile::parse(name, [config, credentials].into_iter());
        let profile = parse("a").unwrap();
        assert_eq!(profile.secrets().collect::<Vec<_>>(), ["id", "key="]);
        assert_eq!(profile.region.as_deref(), Some("north"));
        for name in ["role", "sso", "missing"] {
            assert!(parse(name).is_none(), "{name}");
        }
    }
}
