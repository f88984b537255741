//! Selects topics by regular expression, and their partitions by number.
//!
//! An expression must match the whole name, as in Kafka's tools and in subscriptions.

use anyhow::{Result, anyhow, bail};
use ottla_client::{Client, Metadata, Topics};
use ottla_config::pattern::Pattern;

use crate::say;

/// Whether a selection includes internal topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Internal {
    Hidden,
    Included,
}

/// None of the expressions matches a topic.
#[derive(Debug, thiserror::Error)]
#[error("no topic matches {0}: an expression must match the whole name, as `orders.*` does")]
pub struct NoMatch(String);

impl Internal {
    pub fn included_if(is_wanted: bool) -> Self {
        if is_wanted {
            Self::Included
        } else {
            Self::Hidden
        }
    }

    /// The sorted names of the topics that are visible with this choice.
    pub fn visible(self, metadata: &Metadata) -> impl Iterator<Item = &String> {
        let topics = metadata.topics.iter();
        let topics = topics.filter(move |(_, topic)| self == Self::Included || !topic.is_internal);
        topics.map(|(name, _)| name)
    }
}

pub fn compile(expression: &str) -> Result<Pattern> {
    Pattern::new(expression)
        .map_err(|error| anyhow!("`{expression}` is not a regular expression: {}", error.0))
}

/// The sorted names of the topics that match any of the expressions. Fails with [`NoMatch`] if
/// there are none.
pub async fn matching(
    client: &mut Client,
    expressions: &[String],
    internal: Internal,
) -> Result<Vec<String>> {
    let patterns = expressions.iter().map(|expression| compile(expression));
    let patterns = patterns.collect::<Result<Vec<_>>>()?;
    let metadata = client.first_metadata(Topics::All).await?;
    let names: Vec<String> = internal
        .visible(&metadata)
        .filter(|name| patterns.iter().any(|pattern| pattern.matches(name)))
        .cloned()
        .collect();
    if names.is_empty() {
        crate::access::note_hidden(client, "topics").await;
        return Err(NoMatch(format!("`{}`", expressions.join("` or `"))).into());
    }
    for (expression, pattern) in expressions.iter().zip(&patterns) {
        if !names.iter().any(|name| pattern.matches(name)) {
            say(&format!("warning: no topic matches `{expression}`"));
        }
    }
    Ok(names)
}

/// The partitions of these topics that have one of the `numbers`, or all of them if there are no
/// numbers.
pub fn partitions(
    metadata: &Metadata,
    names: &[String],
    numbers: &[i32],
) -> Result<Vec<(String, i32)>> {
    let mut partitions = Vec::new();
    for name in names {
        let topic = metadata.existing(name)?;
        for wanted in numbers {
            if !topic.partitions.contains_key(wanted) {
                let count = topic.partitions.len();
                bail!(
                    "topic {name} has {count} partitions, numbered from 0, so there is no partition {wanted}"
                );
            }
        }
        for index in topic.partitions.keys() {
            if numbers.is_empty() || numbers.contains(index) {
                partitions.push((name.clone(), *index));
            }
        }
    }
    Ok(partitions)
}
