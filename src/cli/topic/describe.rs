//! `ottla topic describe`: summary, settings, partitions.

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::configs::OF_TOPIC;
use ottla_cli_base::extent::Name;
use ottla_cli_base::output::{Report, Table, joined, optional, partial, print};
use ottla_cli_base::selection::{Internal, matching};
use ottla_cli_base::value::cell_bytes;
use ottla_cli_base::{Reporting, access, say};
use ottla_client::{At, Client, Isolation, Metadata, Partition, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

use super::eligible::{Eligible, EligibleLeaders, eligible_leaders};
use super::settings::{Setting, is_tiered, min_insync_replicas, settings};
use crate::queries::log_dirs::{self, Sizes};
use crate::queries::replica_logs::{self, Tiers};
use crate::reassign::note_additions;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The topics to describe [default: all topics]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Treat each TOPIC as a regular expression that must match the whole name
    #[arg(short, long, requires = "topics")]
    regex: bool,
    /// Include internal topics that are not named; the filters on partitions always include them
    #[arg(short, long)]
    internal: bool,
    /// Only the settings that have been set for the topic
    #[arg(long)]
    overrides: bool,
    #[command(flatten)]
    sections: Sections,
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Description {
    topics: Vec<TopicDescription>,
    #[serde(skip)]
    sections: Sections,
}

/// Which parts of the table are wanted; the JSON always has all of them.
#[derive(Clone, Copy, Debug, clap::Args)]
struct Sections {
    /// Show the summary; without -s, -c or -p, all sections are shown
    #[arg(short, long)]
    summary: bool,
    /// Show the settings
    #[arg(short, long)]
    configs: bool,
    /// Show the partitions
    #[arg(short, long)]
    partitions: bool,
}

/// Which partitions are wanted, all if none is set.
#[derive(Clone, Copy, Debug, clap::Args)]
struct Filters {
    /// Only partitions with replicas missing from the ISR; replicas that a reassignment is adding
    /// do not count
    #[arg(long, alias = "under-replicated-partitions")]
    under_replicated: bool,
    /// Only partitions without a leader, or whose ISR is smaller than min.insync.replicas
    #[arg(long, alias = "under-min-isr-partitions")]
    under_min_isr: bool,
    /// Only partitions without a live leader
    #[arg(long, alias = "unavailable-partitions")]
    unavailable: bool,
}

#[derive(Debug, Serialize)]
struct TopicDescription {
    name: String,
    id: String,
    internal: bool,
    partition_count: usize,
    replication_factor: usize,
    /// The total size of the topic's replicas on the brokers that responded.
    disk_bytes: u64,
    /// The replicas that are missing from `disk_bytes`.
    unmeasured_replicas: usize,
    /// The size of a tiered topic's records in the object store, if all its leaders have answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_bytes: Option<u64>,
    configs: Vec<Setting>,
    partitions: Vec<PartitionDescription>,
}

#[derive(Debug, Serialize)]
struct PartitionDescription {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    under_replicated: bool,
    /// The replicas outside the ISR that have all committed records. Null if the broker does not
    /// report them.
    elr: Option<Vec<i32>>,
    last_known_elr: Option<Vec<i32>>,
    offline: Vec<i32>,
    log_start_offset: Option<i64>,
    high_watermark: Option<i64>,
    /// The size of the leader's log. Null if the leader does not report it.
    bytes: Option<u64>,
    /// Only in a tiered topic.
    #[serde(flatten)]
    tiers: Option<Tiers>,
    error: Option<&'static str>,
}

pub(super) async fn run(mut options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    // A search for unhealthy partitions must not miss those of internal topics.
    let internal = Internal::included_if(options.internal || !options.filters.is_empty());
    if options.regex {
        options.topics = matching(&mut client, &options.topics, internal).await?;
    }
    let topics = match options.topics.as_slice() {
        [] => Topics::All,
        names => Topics::Named {
            names,
            may_create: false,
        },
    };
    let mut metadata = client.metadata(topics).await?;
    note_additions(&client, &mut metadata).await;
    let names: Vec<String> = match options.topics.as_slice() {
        [] => internal.visible(&metadata).cloned().collect(),
        names => names.to_vec(),
    };
    for name in &names {
        metadata.existing(name)?;
    }
    let mut settings = settings(&mut client, &names, None).await?;
    let partitions = names.iter().filter_map(|name| {
        let topic = metadata.topics.get(name)?;
        Some((name.clone(), topic.partitions.keys().copied().collect()))
    });
    let brokers: Vec<_> = metadata.brokers.keys().copied().collect();
    let tiered = settings.iter().filter(|(_, own)| is_tiered(own));
    let tiered: Vec<_> = tiered.map(|(name, _)| name).collect();
    let known = Known {
        sizes: log_dirs::sizes(
            &log_dirs::query(&client, &brokers, Some(&partitions.collect_tree())).await,
        ),
        eligible: eligible_leaders(&mut client, &names).await?,
        ends: ends(&mut client, &names, &metadata).await,
        tiers: replica_logs::tiers(&client, &metadata, &tiered).await,
        metadata,
    };
    let topics = names.into_iter().filter_map(|name| {
        let configs = settings.remove(&name).unwrap_or_default();
        known.describe(&options, name, configs)
    });
    let description = Description {
        topics: topics.collect(),
        sections: options.sections(),
    };
    let unmeasured = description
        .topics
        .iter()
        .filter(|it| it.unmeasured_replicas > 0);
    let unmeasured: Vec<_> = unmeasured.map(|it| it.name.clone()).collect();
    if description.sections.summary && !unmeasured.is_empty() {
        say(&format!(
            "warning: the size of {} is incomplete, because replicas are offline or you lack the Describe permission on the cluster",
            listed(&unmeasured)
        ));
    }
    if description.topics.is_empty() && options.topics.is_empty() {
        access::note_hidden(&mut client, "topics").await;
    }
    print(&description, options.reporting.format())
}

impl Options {
    fn sections(&self) -> Sections {
        let Sections {
            summary,
            configs,
            mut partitions,
        } = self.sections;
        // A partition filter implies the section with the partitions.
        partitions |= !self.filters.is_empty();
        let all = !(summary || configs || partitions);
        Sections {
            summary: summary || all,
            configs: configs || all,
            partitions: partitions || all,
        }
    }
}

impl Filters {
    fn is_empty(self) -> bool {
        !(self.under_replicated || self.under_min_isr || self.unavailable)
    }

    fn want(self, partition: &Partition, min_isr: Option<usize>, metadata: &Metadata) -> bool {
        self.is_empty()
            || (self.under_replicated && partition.is_under_replicated())
            || (self.under_min_isr && partition.is_under_min_isr(min_isr))
            || (self.unavailable && !metadata.is_available(partition))
    }
}

/// Log start and high watermark of a partition.
pub(super) type Ends = BTreeMap<(String, i32), (Option<i64>, Option<i64>)>;

/// The information about partitions that five of the brokers' APIs return.
struct Known {
    metadata: Metadata,
    eligible: EligibleLeaders,
    ends: Ends,
    sizes: Sizes,
    tiers: BTreeMap<Name, Tiers>,
}

impl Known {
    /// Returns `None` if the filters exclude all of the topic's partitions.
    fn describe(
        &self,
        options: &Options,
        name: String,
        mut configs: Vec<Setting>,
    ) -> Option<TopicDescription> {
        let topic = self.metadata.topics.get(&name)?;
        let factors = topic.partitions.values().map(Partition::replication_factor);
        let min_isr = min_insync_replicas(&configs);
        configs.retain(|setting| !options.overrides || setting.source() == OF_TOPIC);
        let wanted = topic
            .partitions
            .iter()
            .filter(|(_, one)| options.filters.want(one, min_isr, &self.metadata));
        let partitions: Vec<_> = wanted
            .map(|(&index, one)| self.partition(&name, index, one))
            .collect();
        if partitions.is_empty() && !options.filters.is_empty() {
            return None;
        }
        let remote_bytes = |index: &i32| self.tiers.get(&(name.clone(), *index))?.remote_bytes;
        let unmeasured = topic.partitions.iter().flat_map(|(index, one)| {
            let sizes = self.sizes.get(&(name.clone(), *index));
            one.replicas
                .iter()
                .filter(move |id| sizes.is_none_or(|it| !it.contains_key(id)))
        });
        Some(TopicDescription {
            id: topic_id(topic.id),
            internal: topic.is_internal,
            partition_count: topic.partitions.len(),
            replication_factor: factors.max().unwrap_or_default(),
            disk_bytes: self.disk_bytes(&name),
            unmeasured_replicas: unmeasured.count(),
            remote_bytes: topic.partitions.keys().map(remote_bytes).sum(),
            configs,
            partitions,
            name,
        })
    }

    fn disk_bytes(&self, topic: &str) -> u64 {
        let of_topic = (topic.to_owned(), i32::MIN)..=(topic.to_owned(), i32::MAX);
        let of_topic = self.sizes.range(of_topic);
        of_topic.flat_map(|(_, replicas)| replicas.values()).sum()
    }

    fn partition(&self, topic: &str, index: i32, one: &Partition) -> PartitionDescription {
        let key = (topic.to_owned(), index);
        let (log_start_offset, high_watermark) = self.ends.get(&key).copied().unwrap_or_default();
        let replicas = self.sizes.get(&key);
        let bytes = replicas
            .zip(one.leader)
            .and_then(|(replicas, leader)| replicas.get(&leader).copied());
        let Eligible {
            elr,
            last_known_elr,
        } = self.eligible.get(&key).cloned().unwrap_or_default();
        PartitionDescription {
            partition: index,
            leader: one.leader,
            leader_epoch: one.leader_epoch,
            replicas: one.replicas.clone(),
            isr: one.isr.clone(),
            under_replicated: one.is_under_replicated(),
            elr,
            last_known_elr,
            offline: one.offline.clone(),
            log_start_offset,
            high_watermark,
            bytes,
            tiers: self.tiers.get(&key).copied(),
            error: Some(one.error)
                .filter(|code| code.is_error())
                .map(ErrorCode::name),
        }
    }
}

/// Best effort: a partition without a leader has no offsets to show, which is no reason to fail.
pub(super) async fn ends(client: &mut Client, names: &[String], metadata: &Metadata) -> Ends {
    let mut partitions = Vec::new();
    for name in names {
        let topic = metadata.topics.get(name);
        for (index, partition) in topic.into_iter().flat_map(|topic| &topic.partitions) {
            if partition.leader.is_some() {
                partitions.push((name.clone(), *index));
            }
        }
    }
    let mut ends = Ends::new();
    let level = Isolation::ReadUncommitted;
    for at in [At::Earliest, At::Latest] {
        let asked = client.offsets_now(&partitions, at, level).await;
        for (key, found) in asked.answers {
            let offset = found.ok().and_then(|found| found.offset);
            let slot = ends.entry(key).or_default();
            *(if at == At::Earliest {
                &mut slot.0
            } else {
                &mut slot.1
            }) = offset;
        }
    }
    ends
}

/// Kafka prints ids as base64 without padding, in the alphabet for URLs.
pub(crate) fn topic_id(id: Uuid) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let bits = id.as_u128();
    let mut text = String::with_capacity(22);
    for position in 0_u32..22 {
        // 128 bits are 21 groups of six bits, plus two bits that form the top of the last group.
        let group = if position < 21 {
            bits >> (122 - 6 * position)
        } else {
            bits << 4
        };
        let letter = usize::try_from(group & 0x3f)
            .ok()
            .and_then(|index| ALPHABET.get(index));
        text.extend(letter.map(|letter| char::from(*letter)));
    }
    text
}

impl Report for Description {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        for (position, topic) in self.topics.iter().enumerate() {
            if position > 0 {
                writeln!(out)?;
            }
            topic.write_sections(self.sections, out)?;
        }
        Ok(())
    }
}

impl TopicDescription {
    fn write_sections(&self, sections: Sections, out: &mut dyn Write) -> io::Result<()> {
        if sections.summary {
            writeln!(out, "SUMMARY")?;
            self.write_summary(out)?;
        }
        if sections.partitions {
            if sections.summary {
                writeln!(out)?;
            }
            writeln!(out, "PARTITIONS")?;
            self.write_partitions(out)?;
        }
        if sections.configs {
            if sections.summary || sections.partitions {
                writeln!(out)?;
            }
            writeln!(out, "CONFIGS")?;
            self.write_configs(out)?;
        }
        Ok(())
    }

    fn write_summary(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "NAME",
            "ID",
            "PARTITIONS",
            "REPLICAS",
            "INTERNAL",
            "DISK",
            "REMOTE",
        ]);
        let Self { name, id, .. } = self;
        let count = self.partition_count;
        let factor = self.replication_factor;
        let disk = partial(self.disk_bytes, self.unmeasured_replicas, cell_bytes);
        let remote = optional(self.remote_bytes.map(cell_bytes));
        table.row([name, id, &count, &factor, &self.internal, &disk, &remote]);
        table.without(self.hidden_columns()).write(out)
    }

    fn hidden_columns(&self) -> &'static [&'static str] {
        if is_tiered(&self.configs) {
            &[]
        } else {
            &["REMOTE", "LOCAL-START", "REMOTE-END"]
        }
    }

    fn write_configs(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["KEY", "VALUE", "SOURCE"]);
        for setting in &self.configs {
            let value = optional(setting.value());
            table.row([&setting.key(), &value, &setting.source()]);
        }
        table.write(out)
    }

    fn write_partitions(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "TOPIC",
            "PARTITION",
            "LEADER",
            "EPOCH",
            "REPLICAS",
            "ISR",
            "ELR",
            "LAST-KNOWN-ELR",
            "OFFLINE",
            "LOG-START",
            "HIGH-WATERMARK",
            "SIZE",
            "REMOTE",
            "LOCAL-START",
            "REMOTE-END",
        ]);
        for one in &self.partitions {
            let tiers = one.tiers.unwrap_or_default();
            table.row([
                &self.name,
                &one.partition,
                &optional(one.leader),
                &one.leader_epoch,
                &joined(&one.replicas),
                &joined(&one.isr),
                &joined(one.elr.as_deref().unwrap_or_default()),
                &joined(one.last_known_elr.as_deref().unwrap_or_default()),
                &joined(&one.offline),
                &optional(one.log_start_offset),
                &optional(one.high_watermark),
                &optional(one.bytes.map(cell_bytes)),
                &optional(tiers.remote_bytes.map(cell_bytes)),
                &optional(tiers.local_start_offset),
                &optional(tiers.remote_end_offset),
            ]);
        }
        table.without(self.hidden_columns()).write(out)
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::{Broker, HostPort};

    use super::*;

    /// Returns the names of the filters that match a partition with replicas 1 to 3 and a minimum
    /// ISR of two.
    fn shown(leader: Option<i32>, isr: &[i32], live: &[i32]) -> Vec<&'static str> {
        let address = || HostPort {
            host: "h".to_owned(),
            port: 1,
        };
        let broker = || Broker {
            address: address(),
            rack: None,
        };
        let metadata = Metadata {
            brokers: live.iter().map(|id| (*id, broker())).collect(),
            ..Metadata::default()
        };
        let partition = Partition {
            error: ErrorCode::None,
            leader,
            leader_epoch: 3,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            offline: Vec::new(),
            adding: Vec::new(),
        };
        let off = Filters {
            under_replicated: false,
            under_min_isr: false,
            unavailable: false,
        };
        assert!(off.want(&partition, Some(2), &metadata));
        let filters = [
            (
                "under-replicated",
                Filters {
                    under_replicated: true,
                    ..off
                },
            ),
            (
                "under-min-isr",
                Filters {
                    under_min_isr: true,
                    ..off
                },
            ),
            (
                "unavailable",
                Filters {
                    unavailable: true,
                    ..off
                },
            ),
        ];
        let wanting = filters
            .into_iter()
            .filter(|(_, filter)| filter.want(&partition, Some(2), &metadata));
        wanting.map(|(name, _)| name).collect()
    }

    #[test]
    fn each_filter_shows_what_lacks_something_else() {
        let all = [1, 2, 3];
        assert!(shown(Some(1), &all, &all).is_empty());
        assert_eq!(shown(Some(1), &[1, 2], &[1, 2]), ["under-replicated"]);
        assert_eq!(
            shown(Some(1), &[1], &all),
            ["under-replicated", "under-min-isr"]
        );
        let everything = ["under-replicated", "under-min-isr", "unavailable"];
        assert_eq!(shown(None, &[], &all), everything);
        assert_eq!(shown(Some(1), &all, &[2, 3]), ["unavailable"]);
    }

    /// `org.apache.kafka.common.Uuid` prints these.
    #[test]
    fn topic_ids_print_as_kafka_prints_them() {
        let id = Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);
        assert_eq!(topic_id(id), "AQIDBAUGBwgJCgsMDQ4PEA");
        assert_eq!(topic_id(Uuid::nil()), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(
            topic_id(Uuid::from_u128(u128::MAX)),
            "_____________________w"
        );
    }
}
