//! Samples in the text format of Prometheus, version 0.0.4. They may come in any order; the page
//! has each name in one piece.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write as _};
use std::time::Duration;

use ottla_storage::Offset;

use super::catalog::{Description, Metric, is_kafka_name, label_under};
use crate::telemetry::histogram::Histogram;

/// Which names a page has. Those of the process are always there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Names {
    All,
    Ottla,
    Kafka,
}

impl Names {
    fn has(self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Ottla => !is_kafka_name(name),
            Self::Kafka => !name.starts_with("ottla_"),
        }
    }
}

/// The value of a sample. Durations are seconds.
pub(super) trait Value: Copy {
    fn number(self) -> impl Display;
}

macro_rules! values {
    ($($($kind:ty)|+ => $number:expr,)*) => {
        $($(impl Value for $kind {
            fn number(self) -> impl Display {
                $number(self)
            }
        })+)*
    };
}

values! {
    u16 | i32 | i64 | u64 | usize | f64 => std::convert::identity,
    bool => u8::from,
    Offset => Offset::get,
    Duration => |time: Duration| time.as_secs_f64(),
}

/// Label values, in the order of the catalog.
pub(super) type Labels<'a> = &'a [&'a dyn Display];

/// The samples of one name.
struct Family {
    name: &'static str,
    description: &'static Description,
    text: String,
}

pub(super) struct Page {
    /// By metric.
    families: Vec<Vec<Family>>,
    wanted: Names,
    /// Families that the catalog does not have.
    pushed: String,
}

impl Page {
    pub(super) fn new(wanted: Names) -> Self {
        let families = |description: &'static Description| {
            let names = description.names.iter().filter(|name| wanted.has(name));
            names
                .map(|name| Family {
                    name,
                    description,
                    text: String::new(),
                })
                .collect()
        };
        Self {
            families: Metric::ALL.iter().map(families).collect(),
            wanted,
            pushed: String::new(),
        }
    }

    /// Adds the sample of a metric without labels.
    pub(super) fn set(&mut self, metric: Metric, value: impl Value) {
        self.add(metric, &[], value);
    }

    pub(super) fn add(&mut self, metric: Metric, labels: Labels<'_>, value: impl Value) {
        self.line(metric, "", labels, &value.number());
    }

    pub(super) fn histogram(&mut self, metric: Metric, label: &dyn Display, histogram: &Histogram) {
        for (bound, count) in histogram.cumulative() {
            self.line(metric, "_bucket", &[label, &bound.number()], &count);
        }
        self.line(metric, "_bucket", &[label, &"+Inf"], &histogram.count());
        self.line(metric, "_sum", &[label], &histogram.sum().number());
        self.line(metric, "_count", &[label], &histogram.count());
    }

    /// Adds all samples of a metric that clients have pushed: each is its labels, as they stand
    /// between the braces, and its value.
    pub(super) fn pushed(&mut self, name: &str, samples: &BTreeMap<String, f64>) {
        if self.wanted.has(name) {
            let text = &mut self.pushed;
            // Without a type: two clients may not agree on it.
            let _ = writeln!(
                text,
                "# HELP {name} Pushed by clients.\n# TYPE {name} untyped"
            );
            for (labels, value) in samples {
                let _ = writeln!(text, "{name}{{{labels}}} {value:?}");
            }
        }
    }

    fn line(&mut self, metric: Metric, suffix: &str, labels: Labels<'_>, value: &dyn Display) {
        for family in &mut self.families[metric as usize] {
            // Writing to a string cannot fail, and an omitted sample is already logged.
            let _ = family.line(suffix, labels, value);
        }
    }

    pub(super) fn finish(self) -> String {
        self.families
            .into_iter()
            .flatten()
            .map(|family| family.text)
            .chain([self.pushed])
            .collect()
    }
}

impl Family {
    fn line(&mut self, suffix: &str, values: Labels<'_>, value: &dyn Display) -> fmt::Result {
        let name = self.name;
        let text = &mut self.text;
        let Description {
            kind, labels, help, ..
        } = self.description;
        if values.len() != labels.len() + usize::from(suffix == "_bucket") {
            // This mistake fails the tests. In production, a scrape must not end the node.
            debug_assert!(false, "{name} has the wrong number of labels");
            tracing::error!(name, "omitted a sample with the wrong number of labels");
            return Err(fmt::Error);
        }
        if text.is_empty() {
            writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}")?;
        }
        text.extend([name, suffix]);
        let mut before = "{";
        for (label, value) in labels.iter().chain(&["le"]).zip(values) {
            text.extend([before, label_under(name, label), "=\""]);
            write!(Escaped(text), "{value}")?;
            before = "\",";
        }
        text.push_str(if values.is_empty() { " " } else { "\"} " });
        writeln!(text, "{value}")
    }
}

/// Writes a label value. A group's name may be any text.
pub(super) struct Escaped<'a>(pub(super) &'a mut String);

impl fmt::Write for Escaped<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            match character {
                '\\' | '"' => self.0.extend(['\\', character]),
                '\n' => self.0.push_str("\\n"),
                _ => self.0.push(character),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_the_labels_of_each_name_and_its_values_are_escaped() {
        let samples = |names| {
            let mut page = Page::new(names);
            page.add(Metric::GroupMembers, &[&"a\"b\\c\nd"], 2);
            let page = page.finish();
            page.lines()
                .filter(|line| !line.starts_with('#'))
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let own = r#"ottla_group_members{group="a\"b\\c\nd"} 2"#;
        let kafka = r#"kafka_consumergroup_members{consumergroup="a\"b\\c\nd"} 2"#;
        assert_eq!(samples(Names::All), [own, kafka]);
        assert_eq!(samples(Names::Ottla), [own]);
        assert_eq!(samples(Names::Kafka), [kafka]);
    }
}
