//! The broker configs of Kafka 4.4 that ottla knows by name and does not act on.
//!
//! If they are set at startup, they are stored and shown, so that an existing `server.properties`
//! works. They are also reported once at startup, so that nobody relies on a setting without
//! effect. The table is sorted by name.
//!
//! At run time, changes to the keys that Kafka can change are stored and reported too, so that a
//! tool's request does not fail because of them. Changes to other keys, and to all security
//! settings, are refused.
//!
//! A setting that determines a cluster's members or the location of data is never ignored. It
//! either takes effect or is refused. The same holds for a Java class that controls access: see
//! `security/classes`.

use crate::keys::declare::{key, keys};
use crate::keys::key::{ConfigKey, Kind};

/// The unused key called `name`.
pub(crate) fn find(name: &str) -> Option<ConfigKey> {
    match UNUSED_KEYS.binary_search_by(|key| key.name.cmp(name)) {
        Ok(at) => UNUSED_KEYS.get(at).copied(),
        Err(_) => CLASS_KEYS.iter().find(|key| key.name == name).copied(),
    }
}

/// Every unused key.
pub(crate) fn all() -> impl Iterator<Item = ConfigKey> {
    UNUSED_KEYS.iter().chain(CLASS_KEYS).copied()
}

/// The keys that Kafka can change at run time, and whose changes ottla stores without acting on
/// them. Three of the thread counts do take effect if they are set at startup.
const STORED_ONLY: &[&str] = &[
    "background.threads",
    "group.consumer.assignor.offload.enable",
    "group.coordinator.cached.buffer.max.bytes",
    "group.share.assignment.interval.ms",
    "group.share.assignor.offload.enable",
    "group.streams.assignment.interval.ms",
    "group.streams.assignor.offload.enable",
    "log.preallocate",
    "metric.reporters",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.fetch.max.wait.ms",
    "remote.log.index.file.cache.total.size.bytes",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "share.coordinator.cached.buffer.max.bytes",
];

impl ConfigKey {
    /// Whether a value for this broker key is accepted at run time although it has no effect.
    pub fn is_stored_only(&self) -> bool {
        STORED_ONLY.binary_search(&self.name).is_ok()
    }
}

/// Declares an unused key. Any value of its kind is legal, because range checks would refuse files
/// over values that have no effect here.
const fn unused(name: &'static str, kind: Kind, default: Option<&'static str>) -> ConfigKey {
    let declaration = match default {
        Some(default) => key(name, kind).default(default),
        None => key(name, kind),
    };
    declaration
        .unused()
        .doc("A key of Apache Kafka that ottla stores and does not use.")
}

keys! {
    /// The settings whose values `security/classes` checks, because they name Java code that
    /// decides about access.
    static CLASS_KEYS: &[ConfigKey];

    pub(crate) ALTER_CONFIG_POLICY_CLASS_NAME = unused("alter.config.policy.class.name", Kind::Class, None);
    pub(crate) CLIENT_QUOTA_CALLBACK_CLASS = unused("client.quota.callback.class", Kind::Class, None);
    pub(crate) CREATE_TOPIC_POLICY_CLASS_NAME = unused("create.topic.policy.class.name", Kind::Class, None);
    pub(crate) PRINCIPAL_BUILDER_CLASS =
        unused("principal.builder.class", Kind::Class, Some("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"));
    pub(crate) SASL_CLIENT_CALLBACK_HANDLER_CLASS = unused("sasl.client.callback.handler.class", Kind::Class, None);
    pub(crate) SASL_LOGIN_CALLBACK_HANDLER_CLASS = unused("sasl.login.callback.handler.class", Kind::Class, None);
    pub(crate) SASL_LOGIN_CLASS = unused("sasl.login.class", Kind::Class, None);
    pub(crate) SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS =
        unused("sasl.oauthbearer.jwt.validator.class", Kind::Class,
            Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"));
    pub(crate) SASL_SERVER_CALLBACK_HANDLER_CLASS = unused("sasl.server.callback.handler.class", Kind::Class, None);
    pub(crate) SECURITY_PROVIDERS = unused("security.providers", Kind::String, None);
    pub(crate) SSL_ENGINE_FACTORY_CLASS = unused("ssl.engine.factory.class", Kind::Class, None);
    pub(crate) SSL_KEYMANAGER_ALGORITHM = unused("ssl.keymanager.algorithm", Kind::String, Some("SunX509"));
    pub(crate) SSL_PROVIDER = unused("ssl.provider", Kind::String, None);
    pub(crate) SSL_TRUSTMANAGER_ALGORITHM = unused("ssl.trustmanager.algorithm", Kind::String, Some("PKIX"));
}

#[rustfmt::skip]
static UNUSED_KEYS: &[ConfigKey] = &[
    unused("add.partitions.to.txn.retry.backoff.max.ms", Kind::Int, Some("100")),
    unused("add.partitions.to.txn.retry.backoff.ms", Kind::Int, Some("20")),
    unused("alter.log.dirs.replication.quota.window.num", Kind::Int, Some("11")),
    unused("alter.log.dirs.replication.quota.window.size.seconds", Kind::Int, Some("1")),
    unused("background.threads", Kind::Int, Some("10")),
    unused("controlled.shutdown.enable", Kind::Boolean, Some("true")),
    unused("controller.performance.always.log.threshold.ms", Kind::Long, Some("2000")),
    unused("controller.performance.sample.period.ms", Kind::Long, Some("60000")),
    unused("controller.quorum.append.linger.ms", Kind::Int, Some("25")),
    unused("controller.quorum.auto.join.enable", Kind::Boolean, Some("false")),
    unused("controller.quorum.election.backoff.max.ms", Kind::Int, Some("1000")),
    unused("controller.quorum.election.timeout.ms", Kind::Int, Some("1000")),
    unused("controller.quorum.fetch.max.bytes", Kind::Int, Some("1048576")),
    unused("controller.quorum.fetch.snapshot.max.bytes", Kind::Int, Some("1048576")),
    unused("controller.quorum.fetch.timeout.ms", Kind::Int, Some("2000")),
    unused("controller.quorum.request.timeout.ms", Kind::Int, Some("2000")),
    unused("controller.quorum.retry.backoff.ms", Kind::Int, Some("20")),
    unused("controller.socket.timeout.ms", Kind::Int, Some("30000")),
    unused("delegation.token.expiry.check.interval.ms", Kind::Long, Some("3600000")),
    unused("delegation.token.expiry.time.ms", Kind::Long, Some("86400000")),
    unused("delegation.token.max.lifetime.ms", Kind::Long, Some("604800000")),
    unused("delegation.token.secret.key", Kind::Password, None),
    unused("delete.records.purgatory.purge.interval.requests", Kind::Int, Some("1")),
    unused("early.start.listeners", Kind::List, None),
    unused("fetch.purgatory.purge.interval.requests", Kind::Int, Some("1000")),
    unused("group.consumer.assignor.offload.enable", Kind::Boolean, Some("true")),
    unused("group.coordinator.append.linger.ms", Kind::Int, Some("-1")),
    unused("group.coordinator.background.threads", Kind::Int, Some("2")),
    unused("group.coordinator.cached.buffer.max.bytes", Kind::Int, Some("1048588")),
    unused("group.coordinator.threads", Kind::Int, Some("4")),
    unused("group.share.assignment.interval.ms", Kind::Int, Some("1000")),
    unused("group.share.assignor.offload.enable", Kind::Boolean, Some("true")),
    unused("group.share.assignors", Kind::List, Some("simple")),
    unused("group.share.dlq.manager.class.name", Kind::String, Some("org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager")),
    unused("group.share.initialize.retry.interval.ms", Kind::Int, Some("30000")),
    unused("group.share.max.assignment.interval.ms", Kind::Int, Some("15000")),
    unused("group.share.min.assignment.interval.ms", Kind::Int, Some("0")),
    unused("group.share.persister.class.name", Kind::String, Some("org.apache.kafka.server.share.persister.DefaultStatePersister")),
    unused("group.streams.acceptable.recovery.lag", Kind::Long, Some("10000")),
    unused("group.streams.assignment.interval.ms", Kind::Int, Some("1000")),
    unused("group.streams.assignor.offload.enable", Kind::Boolean, Some("true")),
    unused("group.streams.assignors", Kind::List, Some("sticky")),
    unused("group.streams.heartbeat.interval.ms", Kind::Int, Some("5000")),
    unused("group.streams.initial.rebalance.delay.ms", Kind::Int, Some("3000")),
    unused("group.streams.max.assignment.interval.ms", Kind::Int, Some("15000")),
    unused("group.streams.max.heartbeat.interval.ms", Kind::Int, Some("15000")),
    unused("group.streams.max.session.timeout.ms", Kind::Int, Some("60000")),
    unused("group.streams.max.size", Kind::Int, Some("2147483647")),
    unused("group.streams.max.standby.replicas", Kind::Int, Some("2")),
    unused("group.streams.max.warmup.replicas", Kind::Int, Some("20")),
    unused("group.streams.min.assignment.interval.ms", Kind::Int, Some("0")),
    unused("group.streams.min.heartbeat.interval.ms", Kind::Int, Some("5000")),
    unused("group.streams.min.session.timeout.ms", Kind::Int, Some("45000")),
    unused("group.streams.min.task.offset.interval.ms", Kind::Int, Some("15000")),
    unused("group.streams.num.standby.replicas", Kind::Int, Some("0")),
    unused("group.streams.num.warmup.replicas", Kind::Int, Some("2")),
    unused("group.streams.rack.aware.assignment.tags", Kind::List, Some("")),
    unused("group.streams.session.timeout.ms", Kind::Int, Some("45000")),
    unused("group.streams.task.offset.interval.ms", Kind::Int, Some("60000")),
    unused("group.streams.topology.description.plugin.class", Kind::Class, None),
    unused("initial.broker.registration.timeout.ms", Kind::Int, Some("60000")),
    unused("kafka.metrics.polling.interval.secs", Kind::Int, Some("10")),
    unused("kafka.metrics.reporters", Kind::List, Some("")),
    unused("log.flush.offset.checkpoint.interval.ms", Kind::Int, Some("60000")),
    unused("log.flush.start.offset.checkpoint.interval.ms", Kind::Int, Some("60000")),
    unused("log.initial.task.delay.ms", Kind::Long, Some("30000")),
    unused("metadata.log.max.record.bytes.between.snapshots", Kind::Long, Some("20971520")),
    unused("metadata.log.segment.bytes", Kind::Int, Some("1073741824")),
    unused("metadata.log.segment.ms", Kind::Long, Some("604800000")),
    unused("metadata.max.idle.interval.ms", Kind::Int, Some("500")),
    unused("metadata.max.retention.bytes", Kind::Long, Some("104857600")),
    unused("metadata.max.retention.ms", Kind::Long, Some("604800000")),
    unused("metric.reporters", Kind::List, Some("org.apache.kafka.common.metrics.JmxReporter")),
    unused("metrics.num.samples", Kind::Int, Some("2")),
    unused("metrics.recording.level", Kind::String, Some("INFO")),
    unused("metrics.sample.window.ms", Kind::Long, Some("30000")),
    unused("num.io.threads", Kind::Int, Some("8")),
    unused("num.replica.alter.log.dirs.threads", Kind::Int, None),
    unused("offsets.load.buffer.size", Kind::Int, Some("5242880")),
    unused("offsets.topic.compression.codec", Kind::Int, Some("0")),
    unused("producer.purgatory.purge.interval.requests", Kind::Int, Some("1000")),
    unused("queued.max.requests", Kind::Int, Some("500")),
    unused("remote.fetch.max.wait.ms", Kind::Int, Some("500")),
    unused("remote.log.index.file.cache.total.size.bytes", Kind::Long, Some("1073741824")),
    unused("remote.log.index.file.cache.ttl.ms", Kind::Long, Some("900000")),
    unused("remote.log.manager.copy.quota.window.num", Kind::Int, Some("11")),
    unused("remote.log.manager.copy.quota.window.size.seconds", Kind::Int, Some("1")),
    unused("remote.log.manager.expiration.thread.pool.size", Kind::Int, Some("10")),
    unused("remote.log.manager.fetch.quota.window.num", Kind::Int, Some("11")),
    unused("remote.log.manager.fetch.quota.window.size.seconds", Kind::Int, Some("1")),
    unused("remote.log.manager.follower.thread.pool.size", Kind::Int, Some("2")),
    unused("remote.log.manager.task.retry.backoff.max.ms", Kind::Long, Some("30000")),
    unused("remote.log.manager.task.retry.backoff.ms", Kind::Long, Some("500")),
    unused("remote.log.manager.task.retry.jitter", Kind::Double, Some("0.2")),
    unused("remote.log.manager.thread.pool.size", Kind::Int, Some("2")),
    unused("remote.log.metadata.custom.metadata.max.bytes", Kind::Int, Some("128")),
    unused("remote.log.metadata.manager.class.name", Kind::String,
        Some("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager")),
    unused("remote.log.metadata.manager.class.path", Kind::String, None),
    unused("remote.log.metadata.manager.impl.prefix", Kind::String, Some("rlmm.config.")),
    unused("remote.log.metadata.manager.listener.name", Kind::String, None),
    unused("remote.log.reader.max.pending.tasks", Kind::Int, Some("100")),
    unused("remote.log.storage.manager.class.name", Kind::String, None),
    unused("remote.log.storage.manager.class.path", Kind::String, None),
    unused("remote.log.storage.manager.impl.prefix", Kind::String, Some("rsm.config.")),
    unused("replica.fetch.backoff.ms", Kind::Int, Some("1000")),
    unused("replica.high.watermark.checkpoint.interval.ms", Kind::Long, Some("5000")),
    unused("replica.socket.receive.buffer.bytes", Kind::Int, Some("65536")),
    unused("replica.socket.timeout.ms", Kind::Int, Some("30000")),
    unused("replication.quota.window.num", Kind::Int, Some("11")),
    unused("replication.quota.window.size.seconds", Kind::Int, Some("1")),
    unused("sasl.kerberos.kinit.cmd", Kind::String, Some("/usr/bin/kinit")),
    unused("sasl.kerberos.min.time.before.relogin", Kind::Long, Some("60000")),
    unused("sasl.kerberos.principal.to.local.rules", Kind::List, Some("DEFAULT")),
    unused("sasl.kerberos.service.name", Kind::String, None),
    unused("sasl.kerberos.ticket.renew.jitter", Kind::Double, Some("0.05")),
    unused("sasl.kerberos.ticket.renew.window.factor", Kind::Double, Some("0.8")),
    unused("sasl.login.connect.timeout.ms", Kind::Int, None),
    unused("sasl.login.read.timeout.ms", Kind::Int, None),
    unused("sasl.login.refresh.buffer.seconds", Kind::Short, Some("300")),
    unused("sasl.login.refresh.min.period.seconds", Kind::Short, Some("60")),
    unused("sasl.login.refresh.window.factor", Kind::Double, Some("0.8")),
    unused("sasl.login.refresh.window.jitter", Kind::Double, Some("0.05")),
    unused("sasl.login.retry.backoff.max.ms", Kind::Long, Some("10000")),
    unused("sasl.login.retry.backoff.ms", Kind::Long, Some("100")),
    unused("sasl.oauthbearer.assertion.algorithm", Kind::String, Some("RS256")),
    unused("sasl.oauthbearer.assertion.claim.aud", Kind::String, None),
    unused("sasl.oauthbearer.assertion.claim.exp.seconds", Kind::Int, Some("300")),
    unused("sasl.oauthbearer.assertion.claim.iss", Kind::String, None),
    unused("sasl.oauthbearer.assertion.claim.jti.include", Kind::Boolean, Some("false")),
    unused("sasl.oauthbearer.assertion.claim.nbf.seconds", Kind::Int, Some("60")),
    unused("sasl.oauthbearer.assertion.claim.sub", Kind::String, None),
    unused("sasl.oauthbearer.assertion.file", Kind::String, None),
    unused("sasl.oauthbearer.assertion.private.key.file", Kind::String, None),
    unused("sasl.oauthbearer.assertion.private.key.passphrase", Kind::Password, None),
    unused("sasl.oauthbearer.assertion.template.file", Kind::String, None),
    unused("sasl.oauthbearer.client.credentials.client.id", Kind::String, None),
    unused("sasl.oauthbearer.client.credentials.client.secret", Kind::Password, None),
    unused("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Kind::Long, Some("10000")),
    unused("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Kind::Long, Some("100")),
    unused("sasl.oauthbearer.jwt.retriever.class", Kind::Class, Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever")),
    unused("sasl.oauthbearer.scope", Kind::String, None),
    unused("sasl.oauthbearer.scope.claim.name", Kind::String, Some("scope")),
    unused("sasl.oauthbearer.token.endpoint.url", Kind::String, None),
    unused("server.max.startup.time.ms", Kind::Long, Some("9223372036854775807")),
    unused("share.coordinator.append.linger.ms", Kind::Int, Some("-1")),
    unused("share.coordinator.cached.buffer.max.bytes", Kind::Int, Some("1048588")),
    unused("share.coordinator.cold.partition.snapshot.interval.ms", Kind::Int, Some("300000")),
    unused("share.coordinator.load.buffer.size", Kind::Int, Some("5242880")),
    unused("share.coordinator.snapshot.update.records.per.snapshot", Kind::Int, Some("500")),
    unused("share.coordinator.state.topic.compression.codec", Kind::Int, Some("0")),
    unused("share.coordinator.state.topic.min.isr", Kind::Short, Some("2")),
    unused("share.coordinator.state.topic.num.partitions", Kind::Int, Some("50")),
    unused("share.coordinator.state.topic.prune.interval.ms", Kind::Int, Some("300000")),
    unused("share.coordinator.state.topic.replication.factor", Kind::Short, Some("3")),
    unused("share.coordinator.state.topic.segment.bytes", Kind::Int, Some("104857600")),
    unused("share.coordinator.threads", Kind::Int, Some("1")),
    unused("share.coordinator.write.timeout.ms", Kind::Int, Some("5000")),
    unused("share.fetch.purgatory.purge.interval.requests", Kind::Int, Some("1000")),
    unused("socket.connection.setup.timeout.max.ms", Kind::Long, Some("30000")),
    unused("socket.connection.setup.timeout.ms", Kind::Long, Some("10000")),
    unused("ssl.protocol", Kind::String, Some("TLSv1.3")),
    unused("ssl.secure.random.implementation", Kind::String, None),
    unused("transaction.abort.timed.out.transaction.cleanup.interval.ms", Kind::Int, Some("10000")),
    unused("transaction.remove.expired.transaction.cleanup.interval.ms", Kind::Int, Some("3600000")),
    unused("transaction.state.log.load.buffer.size", Kind::Int, Some("5242880")),
    unused("transaction.two.phase.commit.enable", Kind::Boolean, Some("false")),
    unused("unclean.leader.election.interval.ms", Kind::Long, Some("300000")),
    unused("unstable.api.versions.enable", Kind::Boolean, Some("false")),
    unused("unstable.feature.versions.enable", Kind::Boolean, Some("false")),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_only_stored_has_no_effect_at_run_time_and_is_not_about_security() {
        assert!(STORED_ONLY.is_sorted());
        for name in STORED_ONLY {
            let key = crate::keys::broker_keys::find(name).unwrap();
            assert!(!key.is_dynamic() && key.kind != Kind::Class, "{name}");
            assert!(
                !name.starts_with("ssl.") && !name.starts_with("sasl."),
                "{name}"
            );
        }
    }

    #[test]
    fn the_table_is_sorted() {
        assert!(UNUSED_KEYS.is_sorted_by(|a, b| a.name < b.name));
    }
}
