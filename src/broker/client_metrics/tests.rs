//! Tests client telemetry: request timing (on a simulated clock), memory limits, and payload
//! decoding.

use ottla_metadata::ImageVersion;
use ottla_storage::batch::{Compression, CompressionLevels};
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_telemetry::holdings::{Holdings, Pool};
use proptest::prelude::*;
use prost::Message as _;

use super::series::{Point, SeriesId, SeriesSet};
use super::*;

const PAYLOAD_SIZE_MAX: usize = 1 << 20;

/// The settings `metrics`, `interval.ms` and `match` of a subscription.
type SubscriptionSettings<'a> = [&'a str; 3];

#[derive(Default)]
struct TelemetryFixture {
    instances: Instances,
    subscriptions: Subscriptions,
    now_ms: u64,
    connection: Arc<()>,
    ledger: Arc<Holdings>,
}

impl TelemetryFixture {
    fn with_subscriptions(all: &[SubscriptionSettings<'_>]) -> Self {
        let mut world = Self::default();
        world.set_subscriptions(all);
        world
    }

    fn set_subscriptions(&mut self, all: &[SubscriptionSettings<'_>]) {
        let subscription = |values: &SubscriptionSettings<'_>| {
            let keys = ["metrics", "interval.ms", "match"].map(str::to_owned);
            Subscription::new(&keys.into_iter().zip(values.map(str::to_owned)).collect()).unwrap()
        };
        self.subscriptions = Subscriptions {
            version: ImageVersion(self.subscriptions.version.0 + 1),
            all: all.iter().map(subscription).collect(),
        };
    }

    /// A client that uses `id` as both its instance id and its client id.
    fn client(&self, id: &str) -> Client {
        Client {
            instance_id: id.to_owned(),
            principal: "User:a".into(),
            id: Some(id.to_owned()),
            software_name: "test".to_owned(),
            software_version: "1".to_owned(),
            address: "127.0.0.1".to_owned(),
            port: "1".to_owned(),
            connection: Arc::downgrade(&self.connection),
        }
    }

    fn subscribe(&mut self, id: &str) -> Result<Arc<MergedSubscription>, Refusal> {
        let now = MonoMillis::from_millis(self.now_ms);
        let client = self.client(id);
        self.instances.subscribe(now, &self.subscriptions, client)
    }

    /// An empty push with the client's current subscription id.
    fn valid_push(&self, id: &str) -> TelemetryPush<'static> {
        TelemetryPush {
            subscription_id: MergedSubscription::new(&self.subscriptions, &self.client(id)).id,
            is_terminating: false,
            compression: Some(Compression::None),
            payload: &[],
        }
    }

    fn push_as(&mut self, client: Client, push: &TelemetryPush<'_>) -> Result<(), Refusal> {
        let now = MonoMillis::from_millis(self.now_ms);
        let admitted = self
            .instances
            .admit_push(now, &self.subscriptions, client, push, 10);
        admitted.map(drop)
    }

    fn push(&mut self, id: &str, push: &TelemetryPush<'_>) -> Result<(), Refusal> {
        self.push_as(self.client(id), push)
    }

    /// Pushes `points` as the client `id`, and returns how many points the broker dropped.
    fn push_points(&mut self, id: &str, points: Vec<Point>) -> u64 {
        self.push(id, &self.valid_push(id)).unwrap();
        let key = self.client(id).instance_key();
        let holder = self.ledger.holder("User:a", id, [127, 0, 0, 1].into());
        let account = Box::new(holder.hold(Kind::MetricSeries, Size::ZERO));
        self.instances
            .store_points(WallMillis::ZERO, &key, points, account)
    }

    /// Formats every series as `instance name=value`.
    fn format_all_series(&mut self) -> Vec<String> {
        let now = MonoMillis::from_millis(self.now_ms);
        let mut shown = Vec::new();
        for (client, _, series) in self.instances.collect_live_series(now, &self.subscriptions) {
            let lines = format_series(&series).into_iter();
            shown.extend(lines.map(|line| format!("{} {line}", client.instance_id)));
        }
        shown
    }
}

fn format_series(series: &SeriesSet) -> Vec<String> {
    let metrics = series.metrics().into_iter();
    metrics
        .map(|metric| format!("{}={}", metric.name, metric.value))
        .collect()
}

fn gauge(name: &str, value: f64) -> Point {
    Point {
        id: SeriesId {
            name: name.to_owned(),
            labels: Vec::new(),
        },
        value,
        is_delta: false,
    }
}

fn delta_sum(name: &str, value: f64) -> Point {
    Point {
        is_delta: true,
        ..gauge(name, value)
    }
}

#[test]
fn matching_subscriptions_merge_their_metrics_and_use_the_shortest_interval() {
    let mut world = TelemetryFixture::with_subscriptions(&[
        ["b.,a.", "2000", "client_id=x|y|z"],
        ["c.,a.", "1000", "client_id=y"],
        ["*", "3600000", "client_id=z|slow"],
    ]);
    for (id, metrics, interval_ms) in [
        ("x", "a.,b.", 2000),
        ("y", "a.,b.,c.", 1000),
        ("z", "*", 2000),
        ("slow", "*", 300_000),
        ("other", "", 300_000),
    ] {
        let merged_subscription = world.subscribe(id).unwrap();
        assert_eq!(
            (
                &*merged_subscription.metrics.join(","),
                merged_subscription.interval_ms
            ),
            (metrics, interval_ms)
        );
    }
}

#[test]
fn only_the_first_and_the_terminating_push_are_exempt_from_the_interval() {
    let mut world = TelemetryFixture::with_subscriptions(&[["*", "1000", ""]]);
    let push = world.valid_push("a");
    world.subscribe("a").unwrap();
    assert_eq!(world.subscribe("a"), Err(Refusal::TooEarly));
    assert_eq!(world.push("a", &push), Ok(()));
    world.now_ms = 900;
    assert_eq!(world.push("a", &push), Err(Refusal::TooEarly));
    assert_eq!(world.subscribe("a"), Err(Refusal::TooEarly));
    world.now_ms = 999;
    assert_eq!(
        world.push("a", &push),
        Ok(()),
        "by its own clock it is in time"
    );
    let last = TelemetryPush {
        is_terminating: true,
        ..push
    };
    assert_eq!(world.push("a", &last), Ok(()));
    world.now_ms = 5000;
    assert_eq!(world.push("a", &push), Err(Refusal::Terminated));
}

#[test]
fn a_client_may_resubscribe_at_once_after_an_unknown_subscription_or_codec() {
    let mut world = TelemetryFixture::with_subscriptions(&[["*", "1000", ""]]);
    let outdated = world.valid_push("a");
    world.push("a", &outdated).unwrap();
    world.set_subscriptions(&[["*", "2000", ""]]);
    let codec = TelemetryPush {
        compression: None,
        ..world.valid_push("b")
    };
    let large = TelemetryPush {
        payload: &[0; 11],
        ..world.valid_push("c")
    };
    for (id, push, refusal, may_ask) in [
        ("a", outdated, Refusal::UnknownSubscription, true),
        ("b", codec, Refusal::UnknownCompression, true),
        ("c", large, Refusal::TooLarge, false),
    ] {
        assert_eq!(world.push(id, &push), Err(refusal));
        assert_eq!(world.subscribe(id).is_ok(), may_ask, "{refusal:?}");
        assert_eq!(world.subscribe(id), Err(Refusal::TooEarly));
    }
}

#[test]
fn another_principal_cannot_change_an_instance_by_using_its_id() {
    let mut world = TelemetryFixture::with_subscriptions(&[["*", "1000", ""]]);
    world.push_points("a", vec![gauge("m", 1.0)]);
    let other = Client {
        principal: "User:b".into(),
        ..world.client("a")
    };
    let last = TelemetryPush {
        is_terminating: true,
        ..world.valid_push("a")
    };
    world.push_as(other.clone(), &last).unwrap();
    let account = Box::new(world.ledger.unknown().hold(Kind::MetricSeries, Size::ZERO));
    world
        .instances
        .store_points(WallMillis::ZERO, &other.instance_key(), Vec::new(), account);
    assert_eq!(world.format_all_series(), ["a m=1"]);
    world.now_ms = 1000;
    assert_eq!(world.push("a", &world.valid_push("a")), Ok(()));
}

#[test]
fn series_are_dropped_with_their_subscription() {
    let mut world = TelemetryFixture::with_subscriptions(&[["a.,b.", "1000", ""]]);
    world.push_points(
        "x",
        vec![
            delta_sum("a.1", 1.0),
            delta_sum("b.1", 2.0),
            gauge("c.1", 3.0),
        ],
    );
    assert_eq!(world.format_all_series(), ["x a.1=1", "x b.1=2"]);
    world.set_subscriptions(&[["b.", "1000", ""]]);
    assert_eq!(world.format_all_series(), ["x b.1=2"]);
    world.set_subscriptions(&[]);
    assert!(world.format_all_series().is_empty());
}

#[test]
fn an_instance_expires_sooner_without_a_connection() {
    for (is_connected, lifetime_ms) in [(true, 300_000), (false, 60_000)] {
        let mut world = TelemetryFixture::with_subscriptions(&[["*", "100000", ""]]);
        world.push_points("a", vec![gauge("m", 1.0)]);
        if !is_connected {
            world.connection = Arc::default();
        }
        world.now_ms = lifetime_ms - 1;
        assert_eq!(world.format_all_series(), ["a m=1"]);
        world.now_ms = lifetime_ms;
        assert!(world.format_all_series().is_empty());
    }
}

#[test]
fn a_full_cache_first_evicts_instances_without_series() {
    let mut world = TelemetryFixture::with_subscriptions(&[["*", "1000", ""]]);
    world.push_points("pusher", vec![gauge("m", 1.0)]);
    world.now_ms = 1;
    world.subscribe("oldest").unwrap();
    world.now_ms = 2;
    for number in 1..instances::INSTANCE_COUNT_MAX {
        world.subscribe(&number.to_string()).unwrap();
    }
    assert_eq!(world.subscribe("1"), Err(Refusal::TooEarly));
    assert!(world.subscribe("oldest").is_ok(), "it was forgotten");
    assert_eq!(world.format_all_series(), ["pusher m=1"]);
}

#[test]
fn series_memory_is_limited_and_is_freed_on_expiry() {
    let mut world = TelemetryFixture::with_subscriptions(&[["*", "1000", ""]]);
    // Each client instance has memory for two series with names this long. It pushes three, so the
    // broker drops one.
    let size = instances::SERIES_BYTES_PER_INSTANCE_MAX / 2 - 1000;
    let points = || {
        ["a", "b", "c"]
            .map(|name| gauge(&name.repeat(size), 1.0))
            .to_vec()
    };
    for number in 0..instances::TOTAL_SERIES_BYTES_MAX / instances::SERIES_BYTES_PER_INSTANCE_MAX {
        assert_eq!(world.push_points(&number.to_string(), points()), 1);
    }
    assert_eq!(world.push_points("late", points()), 3);
    world.now_ms = 60_000;
    assert_eq!(world.push_points("late", points()), 1);
}

/// Regression: one application filled the node's 32 MiB for client metrics, and the metrics of all
/// other clients were dropped silently.
#[test]
fn a_client_that_fills_the_metrics_memory_is_named_in_the_reported_problem() {
    let mut world = TelemetryFixture::with_subscriptions(&[["*", "1000", ""]]);
    let large = |value| gauge(&"m".repeat(1 << 20), value);
    for number in 0..31 {
        assert_eq!(
            world.push_points(&format!("leak-{number}"), vec![large(1.0)]),
            0
        );
    }
    assert_eq!(world.ledger.problems(), []);
    assert_eq!(world.push_points("other", vec![large(1.0)]), 1);
    let problem = world.ledger.problems().remove(0).message;
    assert!(problem.contains("\"leak\" of User:a holds 31"), "{problem}");

    world.ledger.set_limit(Pool::Memory, 1 << 20);
    world.now_ms = 1000;
    let pushed = vec![gauge("new", 1.0), large(2.0)];
    assert_eq!(
        world.push_points("leak-0", pushed),
        1,
        "it keeps its old series"
    );
    assert!(world.format_all_series()[0].ends_with("m=2"));
    world.set_subscriptions(&[["n", "1000", ""]]);
    assert!(world.format_all_series().is_empty());
    assert_eq!(world.ledger.total(Kind::MetricSeries), Size::ZERO);
}

#[test]
fn a_push_adds_to_delta_sums_and_replaces_all_gauges() {
    let after = |series: &SeriesSet, points| series.with_points_applied(points, 0, usize::MAX).0;
    let first = vec![
        delta_sum("a", 1.0),
        delta_sum("b", 2.0),
        gauge("c", 3.0),
        gauge("d", 4.0),
    ];
    let series = after(&SeriesSet::default(), first);
    let series = after(&series, vec![delta_sum("a", 5.0), gauge("c", 6.0)]);
    assert_eq!(format_series(&series), ["a=6", "b=2", "c=6"]);
    let series = after(
        &series,
        vec![delta_sum("a", f64::INFINITY), gauge("c", f64::NAN)],
    );
    assert_eq!(format_series(&series), ["a=6", "b=2"]);
}

#[test]
fn sums_missing_from_a_push_are_evicted_for_new_series() {
    let points = |prefix: &str| {
        let numbers = 0..series::SERIES_COUNT_MAX;
        numbers
            .map(|number| delta_sum(&format!("{prefix}{number}"), 1.0))
            .collect()
    };
    let (old, _) = SeriesSet::default().with_points_applied(points("old"), 0, usize::MAX);
    let (new, dropped_count) = old.with_points_applied(points("new"), 0, usize::MAX);
    assert_eq!(
        (new.metrics().len(), dropped_count),
        (series::SERIES_COUNT_MAX, 0)
    );
    assert!(
        format_series(&new)
            .iter()
            .all(|line| line.starts_with("new"))
    );
}

/// Encodes an OTLP payload. Each `(name, attributes)` pair becomes a delta sum with the value 7.
fn encode_payload(metrics: &[(&str, &[(&str, &str)])]) -> Vec<u8> {
    let attribute = |&(key, value): &(&str, &str)| otlp::KeyValue {
        key: key.to_owned(),
        value: Some(otlp::AnyValue {
            value: Some(otlp::Scalar::String(value.to_owned())),
        }),
    };
    let metrics = metrics.iter().map(|&(name, attributes)| otlp::Metric {
        name: name.to_owned(),
        data: Some(otlp::Data::Sum(otlp::Sum {
            data_points: vec![otlp::NumberDataPoint {
                value: Some(otlp::Number::Int(7)),
                attributes: attributes.iter().map(attribute).collect(),
            }],
            aggregation_temporality: otlp::DELTA_TEMPORALITY,
        })),
    });
    let scope_metrics = vec![otlp::ScopeMetrics {
        metrics: metrics.collect(),
    }];
    let resource_metrics = vec![otlp::ResourceMetrics { scope_metrics }];
    otlp::MetricsData { resource_metrics }.encode_to_vec()
}

fn decode_payload(compression: Compression, payload: &[u8]) -> Result<(Vec<Point>, u64), Refusal> {
    let world = TelemetryFixture::with_subscriptions(&[["m", "1000", ""]]);
    let push = TelemetryPush {
        compression: Some(compression),
        payload,
        ..world.valid_push("a")
    };
    let merged_subscription = MergedSubscription::new(&world.subscriptions, &world.client("a"));
    otlp::decode_points(&push, PAYLOAD_SIZE_MAX, &merged_subscription)
}

#[test]
fn payloads_decode_with_every_codec_unless_too_large_or_corrupt() {
    for codec in Compression::ALL {
        let packed = |plain: &[u8]| {
            let mut out = Vec::new();
            codec
                .compress(plain, &CompressionLevels::default(), &mut out)
                .unwrap();
            out
        };
        let proper = packed(&encode_payload(&[("m", &[]), ("not asked for", &[])]));
        assert_eq!(
            decode_payload(codec, &proper),
            Ok((vec![delta_sum("m", 7.0)], 0))
        );
        let large = packed(&vec![0; PAYLOAD_SIZE_MAX + 1]);
        assert_eq!(decode_payload(codec, &large), Err(Refusal::TooLarge));
        assert_eq!(decode_payload(codec, &[0xff; 20]), Err(Refusal::Unreadable));
        assert_eq!(decode_payload(codec, &[]), Ok((Vec::new(), 0)));
    }
}

#[test]
fn points_beyond_a_limit_are_dropped_and_counted() {
    let long = "m".repeat(otlp::NAME_OR_VALUE_BYTES_MAX + 1);
    let many = [("k", "v"); otlp::ATTRIBUTE_COUNT_MAX + 1];
    let beyond = encode_payload(&[
        (&long, &[]),
        ("m", &[(&long, "v")]),
        ("m", &[("k", &long)]),
        ("m", &many),
    ]);
    assert_eq!(
        decode_payload(Compression::None, &beyond),
        Ok((Vec::new(), 4))
    );
    let too_many = encode_payload(&[("m", &[])]).repeat(series::SERIES_COUNT_MAX + 2);
    let (points, dropped_count) = decode_payload(Compression::None, &too_many).unwrap();
    assert_eq!((points.len(), dropped_count), (series::SERIES_COUNT_MAX, 2));
}

proptest! {
    /// Invariant W1: no payload from a client can make the decoder panic.
    #[test]
    fn a_damaged_payload_never_panics(flips in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..6)) {
        let mut bytes = encode_payload(&[("m.1", &[("topic", "t")]), ("m.2", &[])]);
        for (at, byte) in flips {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        let _ = decode_payload(Compression::None, &bytes);
    }
}
