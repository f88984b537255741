//! The state of a node for a bug report. It is for people to read: its form may change. It has no
//! records and no secrets.

use serde_json::{Value, json};

use super::Monitor;
use crate::config::describe::broker_entries;
use crate::config::{ConfigSource, Layers};
use crate::metadata::BrokerId;
use crate::replica::Replicas;
use crate::telemetry::{levels, recent};

/// Makes the text of a file. It may wait for a disk.
pub(crate) type Dump = fn(&Monitor) -> String;

/// The dumps of the node's state, by the names of their files.
pub(crate) const DUMPS: [(&str, Dump); 7] = [
    ("node.log", |_| recent::lines()),
    ("settings.jsonl", settings),
    ("quorum.txt", quorum),
    ("topics.jsonl", topics),
    ("replicas.jsonl", replicas),
    ("problems.json", problems),
    ("mirrors.jsonl", mirrors),
];

const NOT_JOINED: &str = "\"this node has not joined a quorum yet\"\n";

fn lines(values: impl Iterator<Item = Value>) -> String {
    values.map(|value| value.to_string() + "\n").collect()
}

fn problems(monitor: &Monitor) -> String {
    format!("{:#}\n", json!(monitor.problems()))
}

/// What somebody has set, as `DescribeConfigs` shows it, and the levels of the loggers.
fn settings(monitor: &Monitor) -> String {
    let joined = monitor
        .broker
        .get()
        .map(|broker| (broker, broker.metadata.image()));
    let layers = match &joined {
        Some((broker, image)) => broker.config_layers(image, None),
        None => Layers::of_static(&monitor.config.values),
    };
    let given = broker_entries(&layers, 1)
        .into_iter()
        .filter(|entry| entry.source != ConfigSource::Default);
    let given = given.map(|entry| {
        let value = if entry.is_sensitive {
            Some("(hidden)")
        } else {
            entry.value.as_deref()
        };
        json!({"key": entry.name, "value": value, "source": format!("{:?}", entry.source)})
    });
    let loggers = levels::all()
        .into_iter()
        .map(|(logger, level)| json!({"logger": logger, "level": level.name()}));
    lines(given.chain(loggers))
}

fn quorum(monitor: &Monitor) -> String {
    let Some(broker) = monitor.broker.get() else {
        return NOT_JOINED.to_owned();
    };
    let quorum = broker.admin.quorum.metrics();
    let image = broker.metadata.image();
    let brokers: Vec<_> = image.brokers().iter().collect();
    let cluster = broker.cluster_id(&image);
    let version = image.version().0;
    let digest = image.digest();
    format!(
        "cluster {cluster}, metadata version {version}, digest {digest:x}\n{quorum:#?}\n{brokers:#?}\n"
    )
}

fn topics(monitor: &Monitor) -> String {
    let Some(broker) = monitor.broker.get() else {
        return NOT_JOINED.to_owned();
    };
    let image = broker.metadata.image();
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.get()).collect::<Vec<_>>();
    lines(image.topics().iter_by_name().flat_map(|topic| {
        let name = &**topic.name();
        let head = json!({"topic": name, "id": topic.id().to_string(), "settings": image.topic_overrides(topic.id())});
        std::iter::once(head).chain(topic.partitions().map(move |(index, state)| {
            json!({
                "topic": name,
                "partition": index.get(),
                "leader": state.leader.map(BrokerId::get),
                "leader_epoch": state.leader_epoch.get(),
                "partition_epoch": state.partition_epoch.get(),
                "replicas": ids(&state.replicas),
                "isr": ids(&state.isr),
                "elr": ids(&state.elr),
                "adding": ids(&state.adding_replicas),
                "removing": ids(&state.removing_replicas),
            })
        }))
    }))
}

/// The options of each mirror, the states of its topics, and this broker's part of its status.
fn mirrors(monitor: &Monitor) -> String {
    let Some(broker) = monitor.broker.get() else {
        return NOT_JOINED.to_owned();
    };
    let image = broker.metadata.image();
    let reports = monitor.mirror_reports.load();
    lines(image.mirrors().iter().map(|(name, mirror)| {
        let topics = image.mirrors().topics_of(name);
        let topics = topics.map(|(id, state)| (id.to_string(), format!("{state:?}")));
        json!({
            "mirror": &**name,
            "state": mirror.state,
            "source_cluster_id": mirror.source_cluster,
            "options": mirror.options,
            "promoted": mirror.promoted,
            "topics": topics.collect::<Value>(),
            "status": reports.iter().find(|it| it.mirror == **name),
        })
    }))
}

fn replicas(monitor: &Monitor) -> String {
    let Some(broker) = monitor.broker.get() else {
        return NOT_JOINED.to_owned();
    };
    let mut replicas = broker.replicas.all();
    replicas.sort_by_key(|replica| (replica.topic().clone(), replica.key().partition));
    lines(replicas.iter().map(|replica| {
        let key = Replicas::log_key(replica.key());
let dir = broker.replicas.home_of(replica);
let extent = broker.replicas.extent(replica, &broker.metadata.load());
let answering = dir.filter(|dir| broker.replicas.answers(dir));
let journal = answering.and_then(|dir| dir.log(key));
        json!({
            "topic": &**replica.topic(),
            "partition": key.partition,
            "directory": dir.map(|dir| dir.path().to_string_lossy()),
            "directory_failure": dir.and_then(|dir| dir.failure()).map(|failure| failure.source.to_string()),
            "log": dir.map(|dir| format!("{:?}", dir.status(key))),
            "start": extent.map(|extent| extent.start.get()),
            "high_watermark": extent.map(|extent| extent.high_watermark.get()),
            "end": extent.map(|extent| extent.end.get()),
            "remote": broker.metadata.load().remote().log(replica.key().topic, replica.key().partition).map(|log| format!("{log:?}")),
            "recovery_point": journal.as_ref().map(|state| state.recovery_point.get()),
            "dirty": journal.map(|state| state.is_dirty),
        })
    }))
}
