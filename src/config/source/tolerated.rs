//! Keys that Kafka ignores in a broker's file and that are not typos. They are kept and reported
//! like unused keys.

/// Keys of older Kafkas and of its distributions, and the prefixes of plugins' keys.
const TOLERATED: &[&str] = &[
    "authorizer.",
    "auto.include.jmx.reporter",
    "broker.id.generation.enable",
    "client.quota.callback.",
    "config.providers.",
    "confluent.",
    "control.plane.listener.name",
    "controlled.shutdown.max.retries",
    "controlled.shutdown.retry.backoff.ms",
    "cruise.control.",
    "inter.broker.protocol.version",
    "leader.imbalance.per.broker.percentage",
    "listener.name.",
    "log.message.downconversion.enable",
    "log.message.format.version",
    "log.message.timestamp.difference.max.ms",
    "logs.dir",
    "metric.reporters.",
    "offsets.commit.required.acks",
    "opa.authorizer.",
    "password.encoder.",
    "prometheus.metrics.reporter.",
    "reserved.broker.max.id",
    "rlmm.config.",
    "rsm.config.",
    "strimzi.",
    "zookeeper.",
];

/// Keys of Kafka's clients, and those that the scripts of its images leave in a broker's file.
const FOREIGN_KEYS: &[&str] = &[
    "acks",
    "allow.auto.create.topics",
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "batch.size",
    "bootstrap.servers",
    "buffer.memory",
    "client.dns.lookup",
    "client.id",
    "client.rack",
    "default.api.timeout.ms",
    "delivery.timeout.ms",
    "enable.auto.commit",
    "enable.idempotence",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "group.id",
    "group.instance.id",
    "group.protocol",
    "heartbeat.interval.ms",
    "interceptor.classes",
    "isolation.level",
    "key.deserializer",
    "key.serializer",
    "linger.ms",
    "max.block.ms",
    "max.in.flight.requests.per.connection",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "max.poll.records",
    "max.request.size",
    "metadata.max.age.ms",
    "partition.assignment.strategy",
    "partitioner.class",
    "receive.buffer.bytes",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "retries",
    "retry.backoff.ms",
    "sasl.mechanism",
    "security.protocol",
    "send.buffer.bytes",
    "session.timeout.ms",
    "ssl.key.credentials",
    "ssl.keystore.credentials",
    "ssl.keystore.filename",
    "ssl.truststore.credentials",
    "ssl.truststore.filename",
    "transaction.timeout.ms",
    "transactional.id",
    "value.deserializer",
    "value.serializer",
];

pub(super) fn is_tolerated(name: &str) -> bool {
    TOLERATED.iter().any(|known| {
        if known.ends_with('.') {
            name.starts_with(known)
        } else {
            name == *known
        }
    })
}

pub(super) fn is_foreign_key(name: &str) -> bool {
    FOREIGN_KEYS.contains(&name)
}
