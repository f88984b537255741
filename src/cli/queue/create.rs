//! `ottla queue create`: creates only the missing parts of a queue, so it can be repeated after an
//! interruption.
//!
//! The cluster validates all topics and settings before the command changes any of them.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::configs::{self, Change, Entry, Kind};
use ottla_cli_base::levels::supports;
use ottla_cli_base::output::{Report, Table, print, printable};
use ottla_cli_base::share::{self, BOOKMARK_SUFFIX, Start};
use ottla_cli_base::{Reporting, say, value};
use ottla_client::{Client, RETRY_BACKOFF, Topics};
use ottla_config::share::{DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS};
use ottla_metadata::feature::Feature;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::summary::Summary;
use super::{
    COPIES_RECORD, DELIVERY_LIMIT, LOCK, RETRY_DELAY, how_to_remove, partitions_of, retries,
};
use crate::topic;

const OFFSET_RESET: &str = "share.auto.offset.reset";
pub(crate) const RETRY_DELAY_MAX: &str = "share.retry.delay.max.ms";
const PREFIX_SETTING: &str = "errors.deadletterqueue.topic.name.prefix";
const DEFAULT_PREFIX: &str = "dlq.";
pub(crate) const SIZE_SETTING: &str = "max.message.bytes";
/// The allowance for the headers that make a dead letter larger than its job.
pub(crate) const LETTER_OVERHEAD: i32 = 1024;
/// Fourteen days.
const LETTER_RETENTION_MS: &str = "1209600000";
/// Compaction would drop jobs that have the same key, and it may be the brokers' default.
const NO_COMPACTION: (&str, &str) = ("cleanup.policy", "delete");
pub(crate) const LETTER_TOPIC_SETTINGS: [(&str, &str); 3] = [
    NO_COMPACTION,
    (TAKES_DEAD_LETTERS, "true"),
    ("retention.ms", LETTER_RETENTION_MS),
];

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The queue's name, which workers use as their group id
    #[arg(value_name = "QUEUE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    queue: String,
    /// The topic with the jobs; it is created if it is missing
    /// [default: QUEUE, or the topics of an existing queue]
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// The partitions of a new topic; one partition can serve all workers [default: 1]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The replicas of new topics [default: the broker's default.replication.factor]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// How long a worker may hold a job before it is delivered again, from 15s to 12h
    /// [default: 30s]
    #[arg(long, visible_alias = "visibility-timeout", value_name = "TIME", value_parser = value::duration)]
    lock: Option<Duration>,
    /// How often a job is delivered before it becomes a dead letter, from 2 to 25 [default: 5]
    #[arg(long, value_name = "N")]
    max_deliveries: Option<u32>,
    /// How long a job waits after its first failure; each further failure doubles the wait
    /// [default: 0]
    #[arg(long, value_name = "TIME", value_parser = value::duration)]
    retry_delay: Option<Duration>,
    /// The longest wait of a job after a failure [default: 1h, or --retry-delay if that is longer]
    #[arg(long, value_name = "TIME", value_parser = value::duration)]
    max_retry_delay: Option<Duration>,
    /// The topic for dead letters; it is created if it is missing [default: dlq.QUEUE]
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Show what the command would do, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Create,
    Change,
    Keep,
}

#[derive(Debug, Serialize)]
struct Part {
    name: String,
    action: Action,
}

#[derive(Debug, Serialize)]
struct Plan {
    dry_run: bool,
    queue: Part,
    topics: Vec<Part>,
    dead_letter_topic: Part,
    /// The group's settings that change.
    settings: BTreeMap<&'static str, String>,
    #[serde(skip)]
    starts_at_beginning: bool,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let plan = Plan::make(&mut client, &options).await?;
    plan.submit(&mut client, &options, true).await?;
    let topics = plan
        .topics
        .iter()
        .map(|it| (&it.name, it.action != Action::Create));
    retries::review_planned(&mut client, &options.queue, &plan.settings, topics).await;
    let exceeds_old_limits =
        options.lock > Some(Duration::from_mins(1)) || options.max_deliveries > Some(10);
    if exceeds_old_limits && !supports(&mut client, Feature::ShareTurns).await? {
        say(
            "warning: the cluster may have brokers that by default cut the lock to 1m and the deliveries to 10; \
             `ottla cluster upgrade` confirms that it has none",
        );
    }
    if !options.dry_run {
        let unfinished =
            "the queue is incomplete, so run the command again when you have removed the cause";
        plan.submit(&mut client, &options, false)
            .await
            .context(unfinished)?;
        if plan.starts_at_beginning {
            plan.start(&mut client).await.context(unfinished)?;
        }
    }
    print(&plan, options.reporting.format())
}

impl Plan {
    async fn make(client: &mut Client, options: &Options) -> Result<Self> {
        let name = &options.queue;
        if name.ends_with(BOOKMARK_SUFFIX) {
            bail!(
                "names that end with {BOOKMARK_SUFFIX} are reserved for `ottla queue redrive`; choose another one"
            );
        }
        let existing = Summary::load(client, name).await?;
        let topic_names = match (&options.topic, &existing) {
            (Some(topic), _) => vec![topic.clone()],
            (None, Some(queue)) if !queue.topics.is_empty() => queue.topics.clone(),
            (None, _) => vec![name.clone()],
        };
        let mut current = configs::entries(client, Kind::Group, name).await?;
        let retry_delay_max = value_of(&current, RETRY_DELAY_MAX)
            .and_then(|it| it.parse().ok())
            .map(Duration::from_millis);
        current.retain(|it| it.source == configs::OF_GROUP);
        let dead_letter_topic = plan_dead_letters(client, options, &current).await?;
        if topic_names.contains(&dead_letter_topic.name) {
            bail!(
                "topic {} cannot hold both the jobs and their dead letters; name another one with --dead-letter-topic",
                dead_letter_topic.name
            );
        }
        let mut topics = Vec::new();
        for topic in topic_names {
            topics.push(plan_topic(client, options, topic).await?);
        }
        if let Some(queue) = &existing
            && let Some(topic) = &options.topic
            && !queue.topics.is_empty()
            && !queue.topics.contains(topic)
        {
            say(&format!(
                "note: the queue keeps its topics and gets {topic} in addition; {}",
                how_to_remove(name, topic)
            ));
        }
        let mut settings =
            changed_settings(options, &dead_letter_topic.name, &current, retry_delay_max);
        // Keep these settings, because a user has set them on purpose and no flag asks to change
        // them.
        for chosen in current.iter().filter(|_| existing.is_some()) {
            if [OFFSET_RESET, COPIES_RECORD].contains(&chosen.key.as_str())
                && settings.remove(chosen.key.as_str()).is_some()
            {
                say(&format!(
                    "note: the queue keeps its own {}; `ottla group config set` changes it",
                    chosen.key
                ));
            }
        }
        let action = match existing {
            None => Action::Create,
            Some(queue)
                if settings.is_empty()
                    && topics.iter().all(|it| queue.topics.contains(&it.name)) =>
            {
                Action::Keep
            }
            Some(_) => Action::Change,
        };
        Ok(Self {
            dry_run: options.dry_run,
            queue: Part {
                name: name.clone(),
                action,
            },
            topics,
            dead_letter_topic,
            starts_at_beginning: settings.contains_key(OFFSET_RESET)
                || value_of(&current, OFFSET_RESET) == Some("earliest"),
            settings,
        })
    }

    /// The group's settings come last, so that they never name a dead-letter topic that is missing.
    async fn submit(
        &self,
        client: &mut Client,
        options: &Options,
        validate_only: bool,
    ) -> Result<()> {
        for topic in self.topics.iter().filter(|it| it.action == Action::Create) {
            let mut topic = new_topic(options, &topic.name, &[NO_COMPACTION]);
            topic.num_partitions = options.partitions.unwrap_or(1);
            create_topic(client, topic, validate_only).await?;
        }
        let letters = &self.dead_letter_topic;
        match letters.action {
            Action::Create => {
                let size = self.letter_size(client, validate_only).await?;
                let mut settings = LETTER_TOPIC_SETTINGS.to_vec();
                settings.extend(size.as_deref().map(|size| (SIZE_SETTING, size)));
                let topic = new_topic(options, &letters.name, &settings);
                create_topic(client, topic, validate_only).await?;
            }
            Action::Change => {
                let change = Change {
                    kind: Kind::Topic,
                    name: letters.name.clone(),
                    configs: vec![(TAKES_DEAD_LETTERS, Some("true".to_owned()))],
                };
                configs::alter(client, &[change], validate_only, "topic").await?;
            }
            Action::Keep => {}
        }
        if self.settings.is_empty() {
            return Ok(());
        }
        let change = Change {
            kind: Kind::Group,
            name: self.queue.name.clone(),
            configs: self
                .settings
                .iter()
                .map(|(key, value)| (*key, Some(value.clone())))
                .collect(),
        };
        configs::alter(client, &[change], validate_only, "queue").await
    }

    /// The size limit that fits the dead letter of the largest job. New topics are skipped during
    /// validation, because they do not exist yet.
    async fn letter_size(
        &self,
        client: &mut Client,
        validate_only: bool,
    ) -> Result<Option<String>> {
        let mut largest: Option<i32> = None;
        for topic in &self.topics {
            if validate_only && topic.action == Action::Create {
                continue;
            }
            let settings = configs::entries(client, Kind::Topic, &topic.name).await?;
            largest = largest.max(value_of(&settings, SIZE_SETTING).and_then(|it| it.parse().ok()));
        }
        Ok(largest.map(|size| size.saturating_add(LETTER_OVERHEAD).to_string()))
    }

    /// Creates the group, so that its jobs are counted before the first worker joins.
    async fn start(&self, client: &mut Client) -> Result<()> {
        let queue = &self.queue.name;
        let mut partitions = Vec::new();
        for topic in &self.topics {
            partitions.extend(partitions_of(client, &topic.name).await?);
        }
        let may_have_skipped = self.settings.contains_key(OFFSET_RESET);
        let start = share::start_at_beginning(client, queue, partitions).await?;
        if may_have_skipped && !matches!(start, Start::Set) {
            say(&format!("note: {}", share::how_to_start_over(queue)));
        }
        if let Some(summary) = Summary::load(client, queue).await? {
            summary.warn();
        }
        Ok(())
    }
}

pub(super) fn value_of<'a>(settings: &'a [Entry], key: &str) -> Option<&'a str> {
    let entry = settings.iter().find(|it| it.key == key)?;
    entry.value.as_deref().filter(|value| !value.is_empty())
}

/// The new maximum that a retry delay needs, if it exceeds the present one.
pub(crate) fn needed_retry_delay_max(
    delay: Option<Duration>,
    max: Option<Duration>,
) -> Option<Duration> {
    delay.filter(|delay| max.is_some_and(|max| *delay > max))
}

/// A flag that was left out keeps the group's `current` value.
fn changed_settings(
    options: &Options,
    dead_letter_topic: &str,
    current: &[Entry],
    retry_delay_max: Option<Duration>,
) -> BTreeMap<&'static str, String> {
    let needed_max = needed_retry_delay_max(options.retry_delay, retry_delay_max);
    let millis = |time: Duration| time.as_millis().to_string();
    let wanted = [
        (OFFSET_RESET, Some("earliest".to_owned())),
        (DEAD_LETTER_TOPIC, Some(dead_letter_topic.to_owned())),
        (COPIES_RECORD, Some("true".to_owned())),
        (LOCK, options.lock.map(millis)),
        (
            DELIVERY_LIMIT,
            options.max_deliveries.map(|it| it.to_string()),
        ),
        (RETRY_DELAY, options.retry_delay.map(millis)),
        (
            RETRY_DELAY_MAX,
            options.max_retry_delay.or(needed_max).map(millis),
        ),
    ];
    let given = wanted
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)));
    given
        .filter(|(key, value)| value_of(current, key) != Some(value.as_str()))
        .collect_tree()
}

fn warn_of_compaction(topic: &str, settings: &[Entry]) {
    if value_of(settings, NO_COMPACTION.0).is_some_and(|policy| policy.contains("compact")) {
        say(&format!(
            "warning: topic {topic} is compacted, so it keeps only the last job of each key"
        ));
    }
}

async fn plan_topic(client: &mut Client, options: &Options, name: String) -> Result<Part> {
    if partitions_of(client, &name).await?.is_empty() {
        return Ok(Part {
            name,
            action: Action::Create,
        });
    }
    warn_of_compaction(&name, &configs::entries(client, Kind::Topic, &name).await?);
    if options.partitions.is_some() || options.replication_factor.is_some() {
        say(&format!(
            "note: topic {name} exists, and keeps its partitions and replicas; `ottla topic alter` changes them"
        ));
    }
    Ok(Part {
        name,
        action: Action::Keep,
    })
}

async fn plan_dead_letters(
    client: &mut Client,
    options: &Options,
    current: &[Entry],
) -> Result<Part> {
    let prefix = required_prefix(client).await?;
    let given = options.dead_letter_topic.as_deref();
    let name = if let Some(name) = given.or_else(|| value_of(current, DEAD_LETTER_TOPIC)) {
        name.to_owned()
    } else {
        let start = prefix.as_deref().filter(|it| !it.is_empty());
        format!("{}{}", start.unwrap_or(DEFAULT_PREFIX), options.queue)
    };
    if let Some(prefix) = prefix.filter(|it| !name.starts_with(it.as_str())) {
        bail!(
            "the name of a dead-letter topic must start with `{prefix}`: use --dead-letter-topic {prefix}{name}"
        );
    }
    if partitions_of(client, &name).await?.is_empty() {
        return Ok(Part {
            name,
            action: Action::Create,
        });
    }
    let settings = configs::entries(client, Kind::Topic, &name).await?;
    warn_of_compaction(&name, &settings);
    let action = match value_of(&settings, TAKES_DEAD_LETTERS) {
        Some("true") => Action::Keep,
        _ => Action::Change,
    };
    Ok(Part { name, action })
}

/// The prefix that the brokers require of a dead-letter topic, or `None` if the user may not read
/// their settings.
pub(crate) async fn required_prefix(client: &mut Client) -> Result<Option<String>> {
    let metadata = client.metadata(Topics::NONE).await?;
    let brokers: Vec<_> = metadata.brokers.keys().map(i32::to_string).collect();
    let mut found = configs::readable(client, Kind::Broker, &brokers, &[PREFIX_SETTING]).await?;
    let prefix = found
        .values
        .pop()
        .map_or_else(|| DEFAULT_PREFIX.to_owned(), |(_, prefix)| prefix);
    Ok(found.forbidden.is_empty().then_some(prefix))
}

fn new_topic<'a>(
    options: &Options,
    name: &'a str,
    settings: &[(&'a str, &'a str)],
) -> CreatableTopic<'a> {
    let configs = settings.iter().map(|&(key, value)| CreatableTopicConfig {
        name: key.into(),
        value: Some(value.into()),
    });
    CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        // -1 leaves the choice to the broker.
        replication_factor: options.replication_factor.unwrap_or(-1),
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}

async fn create_topic(
    client: &mut Client,
    topic: CreatableTopic<'_>,
    validate_only: bool,
) -> Result<()> {
    let name = topic.name.to_string();
    topic::create_one(client, topic, validate_only)
        .await
        .with_context(|| format!("cannot create topic {name}"))?;
    // A Kafka broker can answer before it knows the topic itself.
    let deadline = Instant::now() + client.timeout();
    while !validate_only && partitions_of(client, &name).await?.is_empty() {
        if Instant::now() >= deadline {
            bail!("topic {name} was created, but the broker does not list it yet");
        }
        sleep(RETRY_BACKOFF).await;
    }
    Ok(())
}

impl Report for Plan {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut parts = vec![("queue", &self.queue)];
        parts.extend(self.topics.iter().map(|it| ("topic", it)));
        parts.push(("dead-letter-topic", &self.dead_letter_topic));
        let mut table = Table::new(&["PART", "NAME", "STATUS"]);
        for (role, part) in parts {
            let status = match part.action {
                Action::Keep => "exists",
                Action::Create if self.dry_run => "would be created",
                Action::Change if self.dry_run => "would be changed",
                Action::Create => "created",
                Action::Change => "changed",
            };
            table.row([&role, &part.name, &status]);
        }
        table.write(out)?;
        if self.queue.action == Action::Change {
            for (key, value) in &self.settings {
                writeln!(out, "New setting: {key}={}", printable(value))?;
            }
        }
        Ok(())
    }
}
