//! The broker configs for the object store, tiered storage and backups, sorted by name.

use crate::keys::declare::{key, keys};
use crate::keys::key::{ConfigKey, Kind, Valid};

pub(crate) fn find(name: &str) -> Option<ConfigKey> {
    let at = REMOTE_KEYS.binary_search_by(|key| key.name.cmp(name));
    REMOTE_KEYS.get(at.ok()?).copied()
}

keys! {
    pub(crate) static REMOTE_KEYS: &[ConfigKey];

    pub BACKUP_ENABLE = key("backup.enable", Kind::Boolean).default("false")
        .doc("Whether the cluster backs itself up to remote.storage.url every backup.interval.ms. `ottla backup now` also works \
              without it.");
    pub(crate) BACKUP_INTERVAL_MS = key("backup.interval.ms", Kind::Long).default("3600000").valid(Valid::AtLeast(1000))
        .doc("The time between two backups.");
    pub(crate) BACKUP_PASSPHRASE = key("backup.passphrase", Kind::Password)
        .doc("Encrypts the users' credentials and other secrets in a backup. Without it, backups leave them out.");
    pub BACKUP_RETENTION_MS = key("backup.retention.ms", Kind::Long)
        .default("604800000").valid(Valid::BetweenOr(1000, i64::MAX, -1))
        .doc("How long a backup is kept; -1 means no limit. While backup.enable is true, the newest backup is always kept.");
    pub(crate) BACKUP_VERIFY_BYTES_PER_SECOND = key("backup.verify.bytes.per.second", Kind::Long)
        .default("1048576").valid(Valid::AtLeast(0))
        .doc("The rate at which one broker reads all backups and tiered records once a week, to find damaged objects. 0 turns that off.");
    pub(crate) FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE = key("follower.fetch.last.tiered.offset.enable", Kind::Boolean)
        .default("false").dynamic()
        .doc("Whether a new replica of a tiered topic copies only the records that are not uploaded yet, instead of the leader's \
              whole local log.");
    pub(crate) LOG_LOCAL_RETENTION_BYTES = key("log.local.retention.bytes", Kind::Long)
        .default("-2").valid(Valid::AtLeast(-2)).dynamic()
        .doc("Default of the topic config local.retention.bytes.");
    pub(crate) LOG_LOCAL_RETENTION_MS = key("log.local.retention.ms", Kind::Long).default("-2").valid(Valid::AtLeast(-2)).dynamic()
        .doc("Default of the topic config local.retention.ms.");
    pub(crate) LOG_REMOTE_COPY_LAG_BYTES = key("log.remote.copy.lag.bytes", Kind::Long)
        .default("-1").valid(Valid::AtLeast(-1)).dynamic()
        .doc("Default of the topic config remote.copy.lag.bytes.");
    pub(crate) LOG_REMOTE_COPY_LAG_MS = key("log.remote.copy.lag.ms", Kind::Long).default("0").valid(Valid::AtLeast(-1)).dynamic()
        .doc("Default of the topic config remote.copy.lag.ms.");
    pub(crate) REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS = key("remote.list.offsets.request.timeout.ms", Kind::Long)
        .default("30000").valid(Valid::AtLeast(1)).dynamic()
        .doc("How long a lookup by time waits for the object store, unless the request has its own timeout.");
    pub(crate) REMOTE_LOG_MANAGER_COPIER_THREAD_POOL_SIZE = key("remote.log.manager.copier.thread.pool.size", Kind::Int)
        .default("10").valid(Valid::AtLeast(1)).dynamic()
        .doc("How many uploads to the object store a broker runs at once. Each holds up to 8 MiB in memory. \
              Unless you set this, they also hold at most a sixteenth of the memory together.");
    pub(crate) REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND = key("remote.log.manager.copy.max.bytes.per.second", Kind::Long)
        .default("9223372036854775807").valid(Valid::AtLeast(1)).dynamic()
        .doc("The maximum bytes per second that a broker uploads to the object store, including backups.");
    pub(crate) REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND = key("remote.log.manager.fetch.max.bytes.per.second", Kind::Long)
        .default("9223372036854775807").valid(Valid::AtLeast(1)).dynamic()
        .doc("The maximum bytes per second that a broker downloads from the object store for consumers.");
    pub(crate) REMOTE_LOG_MANAGER_TASK_INTERVAL_MS = key("remote.log.manager.task.interval.ms", Kind::Long)
        .default("30000").valid(Valid::AtLeast(1))
        .doc("How often the leader of a tiered partition uploads its segments and applies retention. For tiered topics, it replaces \
              log.retention.check.interval.ms.");
    pub(crate) REMOTE_LOG_READER_THREADS = key("remote.log.reader.threads", Kind::Int).default("10").valid(Valid::AtLeast(1)).dynamic()
        .doc("How many downloads from the object store a broker runs at once. Each holds up to 8 MiB in memory. \
              Unless you set this, they also hold at most a sixteenth of the memory together.");
    pub(crate) REMOTE_LOG_STORAGE_SYSTEM_ENABLE = key("remote.log.storage.system.enable", Kind::Boolean).default("false")
        .doc("Whether topics can be tiered. You need not set it, because it follows from remote.storage.url.");
    pub(crate) REMOTE_STORAGE_ACCESS_KEY = key("remote.storage.access.key", Kind::Password)
        .doc("The access key id for S3, or the account name for Azure. Without keys, the cloud's environment variables or the \
              instance's role are used.");
    pub(crate) REMOTE_STORAGE_CACHE_BYTES = key("remote.storage.cache.bytes", Kind::Long)
        .default("1073741824").valid(Valid::AtLeast(16 << 20))
        .doc("The disk space that a broker uses for records that it has downloaded from the object store.");
    pub(crate) REMOTE_STORAGE_ENDPOINT = key("remote.storage.endpoint", Kind::String)
        .doc("The http:// or https:// address of the object store, if it is not the cloud's own.");
    pub(crate) REMOTE_STORAGE_REGION = key("remote.storage.region", Kind::String)
        .doc("The region of the S3 bucket. The default is AWS_REGION, or us-east-1.");
    pub(crate) REMOTE_STORAGE_REQUEST_TIMEOUT_MS = key("remote.storage.request.timeout.ms", Kind::Int)
        .default("30000").valid(Valid::AtLeast(1))
        .doc("How long a request to the object store may make no progress.");
    pub(crate) REMOTE_STORAGE_SECRET_KEY = key("remote.storage.secret.key", Kind::Password)
        .doc("The secret access key for S3, the account key for Azure, or the JSON of a service account for Google Cloud Storage.");
    pub(crate) REMOTE_STORAGE_SWEEP_INTERVAL_MS = key("remote.storage.sweep.interval.ms", Kind::Long)
        .default("3600000").valid(Valid::AtLeast(1))
        .doc("How often objects that neither a topic nor a backup needs are deleted from the object store.");
    pub REMOTE_STORAGE_URL = key("remote.storage.url", Kind::String)
        .doc("The object store for tiered topics and backups: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
              file:///PATH.");
    pub(crate) RESTORE_SOURCE_ACCESS_KEY = key("restore.source.access.key", Kind::Password)
        .doc("Replaces remote.storage.access.key for the store from which the cluster is restored.");
    pub(crate) RESTORE_SOURCE_ENDPOINT = key("restore.source.endpoint", Kind::String)
        .doc("Replaces remote.storage.endpoint for the store from which the cluster is restored.");
    pub(crate) RESTORE_SOURCE_REGION = key("restore.source.region", Kind::String)
        .doc("Replaces remote.storage.region for the store from which the cluster is restored.");
    pub(crate) RESTORE_SOURCE_SECRET_KEY = key("restore.source.secret.key", Kind::Password)
        .doc("Replaces remote.storage.secret.key for the store from which the cluster is restored.");
    pub(crate) RESTORE_SOURCE_URL = key("restore.source.url", Kind::String)
        .doc("The new URL of the store from which the cluster was restored, if it has moved before its tiered records were copied.");
}
