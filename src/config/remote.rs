//! A node's settings for the object store: where it is, how it is used, and whether backups go
//! there.

use std::time::Duration;

use crate::keys::key::ConfigKey;
use crate::keys::{remote_keys, security_keys};
use crate::listener::conflict;
use crate::live::rate;
use crate::typed::Typed;
use crate::{ConfigError, Layers, Secret, StaticConfig};

/// The key that names the object store.
pub const REMOTE_STORAGE_URL: &str = remote_keys::REMOTE_STORAGE_URL.name;

/// The object store behind tiered storage and backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteConfig {
    /// `remote.storage.url`. It contains no credentials, so it may be shown.
    pub url: Option<String>,
    /// The address of a store other than the cloud's own.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// The key id for S3, or the account for Azure.
    pub access_key: Option<Secret>,
    /// The secret for S3, the key for Azure, or the JSON of a service account for Google.
    pub secret_key: Option<Secret>,
    /// How long a request to the store may make no progress.
    pub request_timeout: Duration,
    /// The disk space for downloaded records.
    pub cache_bytes: u64,
    /// How often objects that are no longer needed are deleted.
    pub sweep_interval: Duration,
    /// How often a leader uploads segments and applies retention.
    pub round_interval: Duration,
    pub backup: BackupConfig,
    /// `ssl.allow.legacy.certificates`.
    pub allows_legacy_certificates: bool,
    pub source: RestoreSource,
}

/// `restore.source.*`: the settings in which the store that the cluster is restored from differs
/// from the cluster's own store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreSource {
    url: Option<String>,
    endpoint: Option<String>,
    region: Option<String>,
    access_key: Option<Secret>,
    secret_key: Option<Secret>,
}

impl RestoreSource {
    /// The current URL of the old cluster's directory, whose URL was `recorded` at the time of the
    /// restore.
    pub fn locate(&self, recorded: &str) -> String {
        let Some(url) = self.url.as_deref().map(|it| it.trim_end_matches('/')) else {
            return recorded.to_owned();
        };
        let directory = &recorded[recorded.rfind('/').unwrap_or(0)..];
        format!("{}{directory}", url.strip_suffix(directory).unwrap_or(url))
    }
}

/// The schedule of backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupConfig {
    pub is_enabled: bool,
    /// The bytes per second of the background verification. 0 turns it off.
    pub verify_rate: u64,
    pub interval: Duration,
    /// Encrypts the secrets in a backup. Without it, they are left out.
    pub passphrase: Option<Secret>,
}

impl BackupConfig {
    /// How long this node keeps a backup; `None` is for ever. It is not a field, because the node
    /// may carry the value over from its last run.
    pub fn retention(fixed: &StaticConfig) -> Option<Duration> {
        Typed(Layers::of_static(fixed)).millis_or_never(remote_keys::BACKUP_RETENTION_MS)
    }
}

/// The settings for the object store that can change at run time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LiveRemoteConfig {
    /// The most concurrent uploads; at least 1.
    pub uploads: usize,
    /// The most concurrent downloads; at least 1.
    pub downloads: usize,
    /// The most bytes that the uploads hold in memory; `None` if the operator has set their count.
    pub upload_bytes: Option<u64>,
    /// The same for the downloads.
    pub download_bytes: Option<u64>,
    /// In bytes per second; `None` is no limit.
    pub upload_rate: Option<u64>,
    /// In bytes per second; `None` is no limit.
    pub download_rate: Option<u64>,
    /// Whether a new replica also skips the leader's local records that are already uploaded.
    pub follows_from_uploaded: bool,
    /// The deadline of a lookup by time, unless the request has its own.
    pub lookup_timeout: Duration,
}

impl RemoteConfig {
    /// The settings for reading the store from which the cluster is restored. Missing values come
    /// from the cluster's own store, unless the two URLs name different clouds.
    #[must_use]
    pub fn for_source(&self) -> Self {
        let source = self.source.clone();
        let clouds = [&self.url, &source.url]
            .map(|url| Some(url.as_ref()?.split_once("://")?.0).filter(|it| *it != "file"));
        let own = (!matches!(clouds, [Some(one), Some(other)] if one != other)).then_some(self);
        // The cluster's own secret key is valid only together with its own access key.
        let own_keys =
            own.filter(|it| source.access_key.is_none() || source.access_key == it.access_key);
        Self {
            url: source.url.or_else(|| self.url.clone()),
            endpoint: source.endpoint.or_else(|| own?.endpoint.clone()),
            region: source.region.or_else(|| own?.region.clone()),
            access_key: source.access_key.or_else(|| own_keys?.access_key.clone()),
            secret_key: source.secret_key.or_else(|| own_keys?.secret_key.clone()),
            ..self.clone()
        }
    }

    pub(super) fn resolve(typed: &Typed<'_>) -> Result<Self, ConfigError> {
        // Templates and containers give an empty value for a setting that they leave unset.
        let text = |key| typed.text(key).filter(|text| !text.is_empty());
        let config = Self {
            url: text(remote_keys::REMOTE_STORAGE_URL),
            endpoint: text(remote_keys::REMOTE_STORAGE_ENDPOINT),
            region: text(remote_keys::REMOTE_STORAGE_REGION),
            access_key: text(remote_keys::REMOTE_STORAGE_ACCESS_KEY).map(Secret::from),
            secret_key: text(remote_keys::REMOTE_STORAGE_SECRET_KEY).map(Secret::from),
            request_timeout: typed.millis(remote_keys::REMOTE_STORAGE_REQUEST_TIMEOUT_MS),
            cache_bytes: typed.u64(remote_keys::REMOTE_STORAGE_CACHE_BYTES),
            sweep_interval: typed.millis(remote_keys::REMOTE_STORAGE_SWEEP_INTERVAL_MS),
            round_interval: typed.millis(remote_keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS),
            allows_legacy_certificates: typed.flag(security_keys::SSL_ALLOW_LEGACY_CERTIFICATES),
            source: RestoreSource {
                url: text(remote_keys::RESTORE_SOURCE_URL),
                endpoint: text(remote_keys::RESTORE_SOURCE_ENDPOINT),
                region: text(remote_keys::RESTORE_SOURCE_REGION),
                access_key: text(remote_keys::RESTORE_SOURCE_ACCESS_KEY).map(Secret::from),
                secret_key: text(remote_keys::RESTORE_SOURCE_SECRET_KEY).map(Secret::from),
            },
            backup: BackupConfig {
                is_enabled: typed.flag(remote_keys::BACKUP_ENABLE),
                verify_rate: typed.u64(remote_keys::BACKUP_VERIFY_BYTES_PER_SECOND),
                interval: typed.millis(remote_keys::BACKUP_INTERVAL_MS),
                passphrase: text(remote_keys::BACKUP_PASSPHRASE).map(Secret::from),
            },
        };
        let switch = remote_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE;
        config
            .check(typed.0.fixed.text(switch.name))
            .map_err(|(key, reason)| conflict(key, reason.to_owned()))?;
        Ok(config)
    }

    /// Validates the settings. The errors never quote a value, because a malformed address may
    /// contain a password.
    fn check(&self, switch: Option<&str>) -> Result<(), (&'static ConfigKey, &'static str)> {
        const NO_STORE: &str = "this needs an object store: set remote.storage.url to s3://BUCKET, \
             gs://BUCKET, az://CONTAINER or file:///PATH";
        if let Some(endpoint) = &self.endpoint {
            check_endpoint(endpoint)
                .map_err(|reason| (remote_keys::REMOTE_STORAGE_ENDPOINT, reason))?;
        }
        if let Some(endpoint) = &self.source.endpoint {
            check_endpoint(endpoint)
                .map_err(|reason| (remote_keys::RESTORE_SOURCE_ENDPOINT, reason))?;
        }
        if let Some(url) = &self.source.url {
            check_url(url).map_err(|reason| (remote_keys::RESTORE_SOURCE_URL, reason))?;
        }
        match (&self.url, switch) {
            (Some(_), Some("false")) => Err((
                remote_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE,
                "it is false although remote.storage.url is set: remove one of the two",
            )),
            (Some(url), _) => {
                check_url(url).map_err(|reason| (remote_keys::REMOTE_STORAGE_URL, reason))
            }
            (None, Some("true")) => Err((remote_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE, NO_STORE)),
            (None, _) if self.backup.is_enabled => Err((remote_keys::BACKUP_ENABLE, NO_STORE)),
            (None, _) => Ok(()),
        }
    }
}

/// By default, the transfers of one direction take a sixteenth of the memory at most.
static TRANSFER_BYTES_MAX: std::sync::LazyLock<u64> =
    std::sync::LazyLock::new(|| ottla_platform::memory::usable_bytes() / 16);

impl LiveRemoteConfig {
    /// Earlier releases stored these keys without checking their ranges, so a 0 may be in the
    /// metadata.
    pub(super) fn resolve(typed: &Typed<'_>) -> Self {
        let count = |key| typed.number::<usize>(key).unwrap_or(1).max(1);
        let bytes = |key| (!typed.is_given(key)).then(|| *TRANSFER_BYTES_MAX);
        let limit = |key| rate(typed, key).filter(|rate| *rate > 0);
        Self {
            uploads: count(remote_keys::REMOTE_LOG_MANAGER_COPIER_THREAD_POOL_SIZE),
            downloads: count(remote_keys::REMOTE_LOG_READER_THREADS),
            upload_bytes: bytes(remote_keys::REMOTE_LOG_MANAGER_COPIER_THREAD_POOL_SIZE),
            download_bytes: bytes(remote_keys::REMOTE_LOG_READER_THREADS),
            upload_rate: limit(remote_keys::REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND),
            download_rate: limit(remote_keys::REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND),
            follows_from_uploaded: typed
                .flag(remote_keys::FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE),
            lookup_timeout: typed.millis(remote_keys::REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS),
        }
    }
}

fn check_url(url: &str) -> Result<(), &'static str> {
    match url.split_once("://") {
        Some(("file", path)) if path.starts_with('/') && !path.contains(['?', '#']) => Ok(()),
        Some(("file", _)) => {
            Err("a directory needs an absolute path without ? or #, as in file:///mnt/archive")
        }
        Some(("s3" | "gs" | "az", rest)) => check_location(rest),
        _ => Err(
            "it must begin with s3://, gs://, az:// or file://. The address of an S3-compatible server belongs in remote.storage.endpoint",
        ),
    }
}

fn check_endpoint(endpoint: &str) -> Result<(), &'static str> {
    match endpoint.split_once("://") {
        Some(("http" | "https", rest)) => check_location(rest),
        _ => Err("it must begin with http:// or https://"),
    }
}

/// Checks the part of an address that follows the scheme.
fn check_location(location: &str) -> Result<(), &'static str> {
    if location.is_empty() || location.starts_with('/') {
        return Err("a name must follow the two slashes");
    }
    if location.contains(['@', '?', '#']) {
        return Err(
            "it must not contain a user, a password or a query: use remote.storage.access.key, remote.storage.secret.key and \
             remote.storage.region",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeConfig, Sources};

    fn load(settings: &str) -> Result<NodeConfig, ConfigError> {
        let pairs = settings.split(' ').filter_map(|it| it.split_once('='));
        NodeConfig::load(&Sources {
            flags: pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
            ..Sources::default()
        })
    }

    #[test]
    fn a_url_is_enough_and_an_empty_one_is_none() {
        let config =
            load("remote.storage.url=file:///a backup.enable=true backup.retention.ms=-1").unwrap();
        assert_eq!(config.remote.url.as_deref(), Some("file:///a"));
        assert_eq!(config.remote.cache_bytes, 1 << 30);
        assert_eq!(BackupConfig::retention(&config.values), None);
        assert_eq!(config.live.remote.upload_rate, None);
        assert_eq!(load("remote.storage.url=").unwrap().remote.url, None);
    }

    #[test]
    fn a_refusal_names_the_key_and_no_password() {
        for settings in [
            "remote.storage.url=s3://me:hunter2@bucket",
            "remote.storage.url=az://container?sig=hunter2",
            "remote.storage.url=s3://",
            "remote.storage.url=file://relative",
            "remote.storage.url=/archive",
            "remote.storage.endpoint=127.0.0.1:9000",
            "remote.storage.endpoint=http://me:hunter2@127.0.0.1",
            "remote.storage.cache.bytes=1MiB",
            "backup.enable=true",
            "backup.interval.ms=1",
            "backup.retention.ms=7",
            "remote.log.storage.system.enable=false remote.storage.url=file:///a",
        ] {
            let refusal = load(settings).unwrap_err().to_string();
            let (key, _) = settings.split_once('=').unwrap();
            assert!(
                refusal.contains(key) && !refusal.contains("hunter2"),
                "{refusal}"
            );
        }
    }
}
