//! A plan as `ottla diff` and `ottla apply` print it.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ottla_cli_base::output::{Report, joined, printable};
use serde::Serialize;

use super::plan::{Edit, Effect, Plan, Risk};
use super::settings;
use super::state::{ClusterName, Declared, Id};
use super::undeclared::Undeclared;
use super::usage::Usage;

#[derive(Serialize)]
pub(super) struct Shown<'a> {
    cluster: &'a ClusterName,
    totals: Totals,
    changes: Vec<ShownStep<'a>>,
    obstacles: &'a [String],
    /// Only from `ottla diff`.
    #[serde(skip_serializing_if = "Option::is_none")]
    undeclared: Option<&'a Undeclared>,
}

#[derive(Serialize)]
struct Totals {
    create: usize,
    change: usize,
    delete: usize,
}

#[derive(Serialize)]
struct ShownStep<'a> {
    #[serde(skip)]
    id: &'a Id,
    action: Effect,
    kind: &'static str,
    name: String,
    values: &'a [Edit],
    /// The values of `--allow` that the change needs.
    needs: Vec<Risk>,
    declared_at: Option<&'a String>,
    /// Only for the deletion of a topic.
    usage: Option<&'a Usage>,
}

impl<'a> Shown<'a> {
    pub(super) fn new(
        planned: &'a Plan,
        declared: &'a Declared,
        cluster: &'a ClusterName,
        usages: &'a BTreeMap<Id, Usage>,
        undeclared: Option<&'a Undeclared>,
    ) -> Self {
        let changes = planned.steps.iter().map(|step| ShownStep {
            id: &step.id,
            action: step.effect,
            kind: step.id.kind(),
            name: step.id.name(),
            values: &step.edits,
            needs: step.risks.iter().copied().collect(),
            declared_at: declared.places.get(&step.id),
            usage: usages.get(&step.id),
        });
        let count = |effect| {
            planned
                .steps
                .iter()
                .filter(|it| it.effect == effect)
                .count()
        };
        Self {
            cluster,
            totals: Totals {
                create: count(Effect::Create),
                change: count(Effect::Change),
                delete: count(Effect::Delete),
            },
            changes: changes.collect(),
            obstacles: &planned.obstacles,
            undeclared,
        }
    }
}

impl Report for Shown<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.changes.is_empty() && self.obstacles.is_empty() {
            return writeln!(out, "no differences");
        }
        for step in &self.changes {
            let sign = match step.action {
                Effect::Create => '+',
                Effect::Change => '~',
                Effect::Delete => '-',
            };
            write!(out, "{sign} {}", printable(&step.id.to_string()))?;
            if !step.needs.is_empty() {
                write!(out, "  (needs --allow {})", joined(&step.needs))?;
            }
            writeln!(out)?;
            if let Some(usage) = step.usage {
                writeln!(out, "    {}", printable(&usage.to_string()))?;
            }
            for Edit { key, from, to } in step.values {
                let shown = |value: Option<&str>| {
                    value.map_or_else(
                        || "(not set)".to_owned(),
                        |it| settings::readable(step.id, key, it),
                    )
                };
                let line = match step.action {
                    Effect::Create => format!("{key}: {}", shown(to.as_deref())),
                    Effect::Change => format!(
                        "{key}: {} -> {}",
                        shown(from.as_deref()),
                        shown(to.as_deref())
                    ),
                    Effect::Delete => format!("{key}: {}", shown(from.as_deref())),
                };
                writeln!(out, "    {}", printable(&line))?;
            }
        }
        let Totals {
            create,
            change,
            delete,
        } = self.totals;
        writeln!(
            out,
            "\n{create} to create, {change} to change and {delete} to delete in {}",
            printable(&self.cluster.to_string())
        )
    }
}
