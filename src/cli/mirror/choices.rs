//! The options that `mirror create` and `mirror alter` share.

use std::path::PathBuf;

use anyhow::Result;
use ottla_cli_base::{credentials, value};
use ottla_metadata::mirror::{MirrorOptions, SourceSecret};

use super::source_config;

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub(super) struct Choices {
    /// A Kafka client properties file with the TLS and SASL settings for the source
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Mirror this topic (repeatable); without topics and patterns, all topics are mirrored
    #[arg(long = "topic", value_name = "NAME", value_delimiter = ',')]
    topics: Vec<String>,
    /// Mirror the topics whose whole name matches, including future ones (repeatable)
    #[arg(long = "pattern", value_name = "REGEX")]
    patterns: Vec<String>,
    /// Leave out the topics whose whole name matches (repeatable)
    #[arg(long, value_name = "REGEX")]
    exclude: Vec<String>,
    /// Copy only the offsets of the groups whose whole name matches (repeatable)
    #[arg(long = "group", value_name = "REGEX")]
    groups: Vec<String>,
    /// Do not copy the offsets of groups
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,
    /// Do not copy ACLs
    #[arg(long)]
    no_acls: bool,
    /// Do not copy quotas
    #[arg(long)]
    no_quotas: bool,
    /// The bytes per second that each broker may fetch from the source, such as 50MiB
    #[arg(long, value_name = "RATE", value_parser = value::rate)]
    throttle: Option<u64>,
    /// The replication factor of the topics that the mirror creates, instead of this cluster's
    /// default
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// How often topics, settings, offsets, ACLs and quotas are compared, from 1s to 1h (initially
    /// 10s)
    #[arg(long, value_name = "TIME", value_parser = interval_ms)]
    sync_interval: Option<u64>,
    /// Keep copying a compacted topic even if the source may have removed tombstones that were not
    /// copied
    #[arg(long)]
    allow_missed_deletes: bool,
}

/// The value of `--source`. It has its own type because clap takes a `Vec` for a repeated flag.
#[derive(Clone, Debug)]
pub(super) struct Addresses(pub(super) Vec<String>);

pub(super) fn addresses(list: &str) -> Result<Addresses, String> {
    let addresses = credentials::addresses(list)?;
    if addresses.is_empty() {
        return Err("expected HOST:PORT".to_owned());
    }
    Ok(Addresses(
        addresses.iter().map(ToString::to_string).collect(),
    ))
}

fn interval_ms(text: &str) -> Result<u64, String> {
    u64::try_from(value::duration(text)?.as_millis()).map_err(|error| error.to_string())
}

impl Choices {
    pub(super) fn secret(&self) -> Result<Option<SourceSecret>> {
        self.source_config
            .as_deref()
            .map(source_config::read)
            .transpose()
    }

    /// Overwrites the options for which a flag was given.
    pub(super) fn apply(self, options: &mut MirrorOptions) {
        options.copy_groups |= !self.groups.is_empty();
        options.copy_groups &= !self.no_groups;
        options.copy_acls &= !self.no_acls;
        options.copy_quotas &= !self.no_quotas;
        options.allow_missed_deletes |= self.allow_missed_deletes;
        options.throttle = self.throttle.or(options.throttle);
        options.replication_factor = self.replication_factor.or(options.replication_factor);
        options.sync_interval_ms = self.sync_interval.unwrap_or(options.sync_interval_ms);
        if !(self.topics.is_empty() && self.patterns.is_empty()) {
            options.topics = self.topics;
            options.patterns = self.patterns;
        }
        if !self.exclude.is_empty() {
            options.exclude = self.exclude;
        }
        if !self.groups.is_empty() {
            options.groups = self.groups;
        }
    }
}
