//! Works out what the steps of a plan destroy, by the rules of the commands that make such changes
//! one at a time.

use std::collections::BTreeMap;

use ottla_cli_base::consequences::{Consequence, Loss};
use ottla_cli_base::extent;
use ottla_cli_base::output::counted;
use ottla_client::Client;
use ottla_metadata::acl::Acl;
use ottla_telemetry::listing::listed;

use super::plan::{Action, Effect, Plan, Step};
use super::state::{Id, Observed};
use crate::acl::loss;
use crate::reassign::{Moving, dropped_by_factor};
use crate::topic::expiry::{self, Edit, Level};

pub(super) async fn of_plan(
    client: &mut Client,
    planned: &Plan,
    found: &Observed,
    moving: &Moving,
) -> Vec<Consequence> {
    let steps = &planned.steps;
    let mut all = of_settings(client, steps).await;
    let deleted = names(steps, |it| it.action == Action::DeleteTopic);
    if !deleted.is_empty() {
        all.extend(extent::of_deletion(client, &deleted).await);
    }
    let mut by_factor = BTreeMap::<_, Vec<_>>::new();
    for step in steps {
        if let Action::SetReplicationFactor(factor) = step.action {
            by_factor
                .entry(factor.unsigned_abs())
                .or_default()
                .push(step.id.name());
        }
    }
    for (factor, topics) in by_factor {
        all.extend(dropped_by_factor(client, &topics, factor, moving).await);
    }
    for (is_deleted, how) in [(true, ""), (false, " with the removed mechanism")] {
        let users = names(steps, |it| {
            matches!(it.action, Action::RemovePassword(_))
                && (it.effect == Effect::Delete) == is_deleted
        });
        if !users.is_empty() {
            let message = format!("{} can then no longer log in{how}", listed(&users));
            all.push(Loss::Access.of_exactly(users.len(), message));
        }
    }
    let added = acls(steps, &Action::AddAcl);
    all.extend(loss::consequences(client, &added, &acls(steps, &Action::RemoveAcl)).await);
    let mut edits = steps
        .iter()
        .filter(|it| it.id == Id::Settings)
        .flat_map(|it| &it.edits);
    if edits.any(|it| ottla_config::security::acl_groups::KEYS.contains(&it.key.as_str())) {
        all.extend(loss::of_other_groups(
            found.state.acls.iter().chain(&found.foreign_acls),
        ));
    }
    let versions = names(steps, |it| it.action == Action::DeleteVersion);
    if !versions.is_empty() {
        let message = format!(
            "this deletes {}: {}",
            counted(versions.len(), "schema version"),
            listed(&versions)
        );
        all.push(Loss::Schemas.of_exactly(versions.len(), message));
    }
    all
}

/// Topics with the same edits are surveyed together.
async fn of_settings(client: &Client, steps: &[Step]) -> Vec<Consequence> {
    let mut of_cluster = Vec::new();
    let mut topics_by_edits = BTreeMap::<_, Vec<_>>::new();
    for step in steps.iter().filter(|it| it.action == Action::Configure) {
        let edits: Vec<_> = step
            .edits
            .iter()
            .map(|it| Edit::new(&it.key, it.to.as_deref()))
            .collect();
        match &step.id {
            Id::Topic(name) => topics_by_edits.entry(edits).or_default().push(name.clone()),
            Id::Settings => of_cluster.extend(edits),
            _ => {}
        }
    }
    let edited: Vec<_> = topics_by_edits.values().flatten().cloned().collect();
    let mut all = expiry::consequences(client, Level::Cluster, &edited, &of_cluster).await;
    for (edits, topics) in topics_by_edits {
        all.extend(
            expiry::consequences_beside(client, Level::Topic, &topics, &edits, &of_cluster).await,
        );
    }
    all
}

fn names(steps: &[Step], is_wanted: impl Fn(&Step) -> bool) -> Vec<String> {
    steps
        .iter()
        .filter(|it| is_wanted(it))
        .map(|it| it.id.name())
        .collect()
}

fn acls(steps: &[Step], action: &Action) -> Vec<Acl> {
    let acl = |step: &Step| match &step.id {
        Id::Acl(acl) if step.action == *action => Some(acl.clone()),
        _ => None,
    };
    steps.iter().filter_map(acl).collect()
}
