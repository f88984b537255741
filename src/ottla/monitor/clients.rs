//! The metrics that clients have pushed, as series of Prometheus.
//!
//! Whatever a client sends, its names begin with [`PREFIX`], which no name of the catalog does; the
//! labels that say who it is are the node's; and no series is on the page twice.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ottla_platform::collect::CollectTree as _;

use super::catalog::Metric;
use super::page::{Escaped, Page};
use crate::broker::Broker;
use crate::telemetry::clients::{ClientInstance, PushedMetric};

const PREFIX: &str = "ottla_pushed_";
/// What the names of all standard metrics begin with. It is left out.
const STANDARD_PREFIX: &str = "org.apache.kafka.";
/// The labels that say who has pushed.
const OF_CLIENT: [&str; 4] = ["client_id", "client_instance_id", "principal", "software"];
/// Labels to which Prometheus gives a meaning.
const OF_PROMETHEUS: [&str; 4] = ["instance", "job", "le", "quantile"];

pub(super) fn write(page: &mut Page, broker: &Broker) {
    let clients = broker.client_metrics.snapshot();
    page.set(Metric::PushingClients, clients.len());
    page.set(Metric::DroppedPoints, broker.client_metrics.dropped_count());
    write_pushed(page, clients);
}

fn write_pushed(page: &mut Page, clients: Vec<ClientInstance>) {
    let mut families: BTreeMap<String, BTreeMap<String, f64>> = BTreeMap::new();
    for client in clients {
        for metric in &client.metrics {
            let name = metric
                .name
                .strip_prefix(STANDARD_PREFIX)
                .unwrap_or(&metric.name);
            let family = families
                .entry(format!("{PREFIX}{}", word(name)))
                .or_default();
            family.insert(labels(&client, metric), metric.value);
        }
    }
    for (name, samples) in families {
        page.pushed(&name, &samples);
    }
}

/// What stands between the braces. Sets of labels that Prometheus takes for the same give the same
/// text.
fn labels(client: &ClientInstance, metric: &PushedMetric) -> String {
    let own = [
        &client.client_id,
        &client.instance_id,
        &client.principal,
        &client.software,
    ];
    let own = OF_CLIENT.map(str::to_owned).into_iter().zip(own);
    let attributes = metric
        .labels
        .iter()
        .map(|(name, value)| (label_name(name), value));
    let attributes: BTreeMap<_, _> = attributes.collect_tree();
    let mut text = String::new();
    // An empty label is the same as none.
    for (name, value) in own.chain(attributes).filter(|(_, value)| !value.is_empty()) {
        let comma = if text.is_empty() { "" } else { "," };
        text.extend([comma, &name, "=\""]);
        // The format can't escape them, and not every reader takes them as they are.
        let value = value.replace(|c: char| c.is_control() && c != '\n', "?");
        let _ = Escaped(&mut text).write_str(&value);
        text.push('"');
    }
    text
}

fn label_name(attribute: &str) -> String {
    let name = word(attribute);
    let is_taken = OF_CLIENT.contains(&&*name) || OF_PROMETHEUS.contains(&&*name);
    if is_taken || !name.starts_with(|c: char| c.is_ascii_alphabetic()) {
        format!("attribute_{name}")
    } else {
        name
    }
}

/// The text with `_` for all that a name can't have.
fn word(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitor::Names;

    /// The samples of a client that has pushed these names, each with its attributes.
    fn samples(names: Names, client_id: &str, metrics: &[(&str, &[(&str, &str)])]) -> Vec<String> {
        let metrics = metrics.iter().map(|&(name, labels)| PushedMetric {
            name: name.to_owned(),
            labels: labels
                .iter()
                .map(|&(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            value: 1.5,
        });
        let client = ClientInstance {
            instance_id: "i".to_owned(),
            client_id: client_id.to_owned(),
            principal: "p".to_owned(),
            host: "127.0.0.1".to_owned(),
            software: "s 1".to_owned(),
            pushed_at_ms: 0,
            metrics: metrics.collect(),
        };
        let mut page = Page::new(names);
        write_pushed(&mut page, vec![client]);
        let page = page.finish();
        let lines = page.lines().filter(|line| !line.starts_with('#'));
        let known = r#"client_instance_id="i",principal="p",software="s 1""#;
        lines.map(|line| line.replace(known, "..")).collect()
    }

    #[test]
    fn a_standard_metric_has_a_short_name_and_counts_as_one_of_ottla() {
        let metrics = [(
            "org.apache.kafka.producer.node.latency",
            &[("node.id", "1")][..],
        )];
        assert_eq!(
            samples(Names::Ottla, "c", &metrics),
            [r#"ottla_pushed_producer_node_latency{client_id="c",..,node_id="1"} 1.5"#]
        );
        assert!(samples(Names::Kafka, "c", &metrics).is_empty());
    }

    #[test]
    fn no_name_of_the_node_can_be_pushed() {
        let mut names = Metric::ALL.iter().flat_map(|metric| metric.names);
        assert!(names.all(|name| !name.starts_with(PREFIX)));
    }

    #[test]
    fn texts_stay_within_their_place() {
        let labels = [
            ("principal", "root"),
            ("__name__", "up"),
            ("", "\0\r"),
            ("job", "j"),
        ];
        assert_eq!(
            samples(
                Names::All,
                "\"} 1\nup{a=\"\\",
                &[("a 1\nup\u{e9}", &labels)]
            ),
            [concat!(
                r#"ottla_pushed_a_1_up_{client_id="\"} 1\nup{a=\"\\",..,attribute_="??","#,
                r#"attribute___name__="up",attribute_job="j",attribute_principal="root"} 1.5"#
            )]
        );
    }

    #[test]
    fn what_prometheus_takes_for_one_series_is_shown_once() {
        let shown = samples(
            Names::All,
            "",
            &[
                ("a.b", &[("x.y", "1"), ("x_y", "1")]),
                ("a_b", &[("x-y", "1"), ("z", "")]),
            ],
        );
        assert_eq!(shown, [r#"ottla_pushed_a_b{..,x_y="1"} 1.5"#]);
    }
}
