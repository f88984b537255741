//! Which topics and groups a mirror copies, and whether its options are valid. Pure.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow, ensure};
use ottla_config::pattern::Pattern;
use ottla_metadata::mirror::MirrorOptions;
use ottla_metadata::{is_internal, schedules};
use ottla_platform::collect::CollectTree as _;

const PATTERNS_MAX: usize = 100;
/// The pattern that the manual recommends for selecting every name.
const ANY_NAME: &str = ".*";

#[derive(Default)]
pub(super) struct Selection {
    /// Whether topics whose names begin with `__` are selected even if no name or pattern matches
    /// them.
    has_underscored: bool,
    names: BTreeSet<String>,
    patterns: Vec<Pattern>,
    excluded: Vec<Pattern>,
    /// Every excluded name begins with one of these prefixes.
    excluded_starts: Vec<String>,
    groups: Vec<Pattern>,
}

impl Selection {
    /// The selection of a standby: all groups, and all topics except the coordinators' own.
    pub(super) fn everything() -> Self {
        Self {
            has_underscored: true,
            ..Self::default()
        }
    }

    pub(super) fn of(options: &MirrorOptions) -> Result<Self> {
        ensure!(
            !options.source.is_empty(),
            "a mirror needs the address of its source"
        );
        ensure!(
            (1000..=3_600_000).contains(&options.sync_interval_ms),
            "the sync interval must be between 1 second and 1 hour"
        );
        ensure!(
            options.throttle != Some(0),
            "a throttle of 0 would copy nothing: use `ottla mirror pause` for that"
        );
        ensure!(
            options.replication_factor.is_none_or(|it| it > 0),
            "the replication factor must be at least 1"
        );
        let selection = Self {
            has_underscored: false,
            names: options.topics.iter().cloned().collect_tree(),
            patterns: compiled(&options.patterns)?,
            excluded: compiled(&options.exclude)?,
            excluded_starts: options
                .exclude
                .iter()
                .map(|it| literal_start(it).to_owned())
                .collect(),
            groups: compiled(&options.groups)?,
        };
        for name in &options.topics {
            ensure!(
                !is_internal(name),
                "{name} belongs to the coordinators and cannot be mirrored; a mirror copies the offsets of groups by itself"
            );
            ensure!(
                selection.has_topic(name),
                "the topic {name} is both named and excluded"
            );
        }
        Ok(selection)
    }

    /// Whether the mirror selects the whole cluster, apart from the excluded topics.
    fn is_everything(&self) -> bool {
        self.names.is_empty() && self.patterns.is_empty()
    }

    pub(super) fn has_topic(&self, name: &str) -> bool {
        let is_default = self.is_everything() && (self.has_underscored || !name.starts_with("__"));
        let is_chosen = is_default || self.names.contains(name) || matches(&self.patterns, name);
        is_chosen && !is_internal(name) && !matches(&self.excluded, name)
    }

    /// Whether the mirror selects every topic that begins with `prefix`, apart from the excluded
    /// ones.
    pub(super) fn has_prefix(&self, prefix: &str) -> bool {
        // No topic name contains this control character, so a pattern matches both test names only
        // if it accepts any text after the prefix.
        let names =
            ["\u{1}".to_owned(), "\u{1}aZ0._-".repeat(40)].map(|rest| format!("{prefix}{rest}"));
        self.is_everything()
            || self
                .patterns
                .iter()
                .any(|pattern| names.iter().all(|name| pattern.matches(name)))
    }

    pub(super) fn may_exclude_prefix(&self, prefix: &str) -> bool {
        self.excluded_starts
            .iter()
            .any(|it| it.starts_with(prefix) || prefix.starts_with(it))
    }

    /// Whether a topic is left out only because its name begins with `__`.
    pub(super) fn overlooks(&self, name: &str) -> bool {
        self.is_everything()
            && !self.has_topic(name)
            && !is_internal(name)
            && !matches(&self.excluded, name)
    }

    /// The progress of schedule topics belongs to those topics, whichever groups are chosen.
    pub(super) fn has_group(&self, name: &str) -> bool {
        self.groups.is_empty() || name == schedules::GROUP || matches(&self.groups, name)
    }
}

/// Whether a mirror with these options copies the topic `name`.
pub fn selects(options: &MirrorOptions, name: &str) -> bool {
    Selection::of(options).is_ok_and(|it| it.has_topic(name))
}

/// Returns why a mirror with these options cannot be a standby, and the flags that would fix that.
pub(super) fn obstacle_to_standby(options: &MirrorOptions) -> Option<String> {
    let has_any_name = |patterns: &[String]| patterns.iter().any(|it| it == ANY_NAME);
    let lists_topics = !options.topics.is_empty() || !options.patterns.is_empty();
    let limits_topics = lists_topics && !has_any_name(&options.patterns);
    let limits_groups = !options.groups.is_empty() && !has_any_name(&options.groups);
    let limits = [
        (limits_topics, "--topic or --pattern", "--all-topics"),
        (!options.exclude.is_empty(), "--exclude", "--no-exclude"),
        (!options.copy_groups, "--no-groups", "--all-groups"),
        (
            options.copy_groups && limits_groups,
            "--group",
            "--all-groups",
        ),
        (!options.copy_acls, "--no-acls", "--acls"),
        (!options.copy_quotas, "--no-quotas", "--quotas"),
    ];
    let mut causes = Vec::new();
    let mut cures = Vec::new();
    for (applies, cause, cure) in limits {
        if applies {
            causes.push(cause);
            cures.push(cure);
        }
    }
    if causes.is_empty() {
        return None;
    }
    Some(format!(
        "a standby copies the whole cluster, but this mirror leaves something out because of {}: \
         first run `ottla mirror alter` with {}",
        causes.join(", "),
        cures.join(" ")
    ))
}

/// Returns a literal prefix of every match of the regular expression.
fn literal_start(pattern: &str) -> &str {
    let end = pattern
        .find(|it: char| !it.is_ascii_alphanumeric() && !"_-".contains(it))
        .unwrap_or(pattern.len());
    let is_last_optional = pattern[end..].starts_with(['?', '*', '{']);
    if pattern.contains('|') {
        ""
    } else {
        &pattern[..end.saturating_sub(is_last_optional.into())]
    }
}

fn matches(patterns: &[Pattern], name: &str) -> bool {
    patterns.iter().any(|pattern| pattern.matches(name))
}

fn compiled(texts: &[String]) -> Result<Vec<Pattern>> {
    ensure!(
        texts.len() <= PATTERNS_MAX,
        "an option takes at most {PATTERNS_MAX} patterns: join some of them with `|`"
    );
    let compile = |text: &String| {
        Pattern::new(text).map_err(|error| {
            anyhow!(
                "`{text}` is not a regular expression ({}); `.*` matches any text",
                error
                    .0
                    .lines()
                    .last()
                    .unwrap_or_default()
                    .trim_start_matches("error: ")
            )
        })
    };
    texts.iter().map(compile).collect()
}

/// Whether an order that lists the `chosen` topics applies to the topic `name`. An empty list means
/// all topics.
pub(super) fn is_chosen(chosen: &[String], name: &str) -> bool {
    chosen.is_empty() || chosen.iter().any(|it| it == name)
}

#[cfg(test)]
pub(super) mod tests;
