//! Sends the steps of a plan as ordinary admin requests, after the cluster has validated those that
//! it can.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use ottla_cli_base::configs::{self, Change, Kind};
use ottla_cli_base::say;
use ottla_cli_base::share::{self, Start};
use ottla_client::{Client, ClientError, code_of, message, told};
use ottla_config::Secret;
use ottla_encoding::registry::{Registry, segment};
use ottla_metadata::acl::{Acl, Permission};
use ottla_metadata::remote::TIERING;
use ottla_metadata::schedules;
use ottla_security::files::has_stray_space;
use ottla_security::principal::EVERYBODY;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use reqwest::Method;
use serde_json::{Value, json};

use super::files;
use super::observe::Cluster;
use super::plan::{Action, Step};
use super::state::{Caller, Declared, Id, REGISTRY, Version};
use crate::reassign::{self, Moving};
use crate::{acl, queue, quota, topic, user};

/// The most ACLs in one request.
const ACLS_MAX: usize = 1000;
/// The most new topics in one request, and the most partitions that each of them may declare. Creating
/// thousands of partitions at once would hold up the controller.
const TOPICS_MAX: usize = 20;
const SMALL_TOPIC_PARTITIONS_MAX: i32 = 50;

pub(super) struct Executor<'a> {
    files: &'a Declared,
    steps: &'a [Step],
    moving: &'a Moving,
    passwords: BTreeMap<String, Secret>,
}

impl<'a> Executor<'a> {
    pub(super) fn new(files: &'a Declared, steps: &'a [Step], moving: &'a Moving) -> Self {
        Self {
            files,
            steps,
            moving,
            passwords: BTreeMap::new(),
        }
    }

    /// Reads the passwords and has the cluster validate the steps. Returns the refusals.
    pub(super) async fn prepare(&mut self, cluster: &mut Cluster, caller: &Caller) -> Vec<String> {
        let mut refusals = Vec::new();
        let steps = self.steps;
        for batch in batches(steps) {
            let first = &batch[0];
            let outcomes = match &first.action {
                Action::SetPassword(_) => vec![self.read_password(&first.id)],
                Action::CreateTopic(topic) if is_target_created(first, &topic.settings, steps) => {
                    let topics = creatable(first).map(without_schedule);
                    create_topics(&mut cluster.client, Vec::from_iter(topics), true).await
                }
                _ => self.send_batch(cluster, batch, true).await,
            };
            for (step, outcome) in batch.iter().zip(outcomes) {
                let Err(error) = outcome else {
                    continue;
                };
                let refusal = format!("{}: {}", self.files.locate(&step.id), message(&error));
                if error
                    .downcast_ref::<ClientError>()
                    .is_some_and(ClientError::is_transient)
                {
                    return vec![refusal];
                }
                let is_denial = code_of(&error).is_some_and(ErrorCode::is_denial);
                let may_be_granted = is_denial && steps.iter().any(|it| grants(it, caller));
                if may_be_granted || steps.iter().any(|earlier| depends_on(step, earlier)) {
                    say(&format!(
                        "warning: this fails unless an earlier step of the plan makes it valid: {refusal}"
                    ));
                } else {
                    refusals.push(refusal);
                }
            }
        }
        refusals
    }

    fn read_password(&mut self, user: &Id) -> Result<()> {
        let password = files::password(self.files.passwords.get(&user.name()))?;
        if has_stray_space(&password) {
            say(&format!(
                "warning: the password of {user} has spaces around it, or a second line, which count as part of it"
            ));
        }
        self.passwords.insert(user.name(), password);
        Ok(())
    }

    /// Stops after the first request that fails, because later steps rely on earlier ones.
    pub(super) async fn run(&self, cluster: &mut Cluster) -> Result<()> {
        let total = self.steps.len();
        let mut done = 0;
        for batch in batches(self.steps) {
            let earlier = &self.steps[..done];
            let outcomes = self.send_batch(cluster, batch, false).await;
            let mut failure = None;
            for (step, outcome) in batch.iter().zip(outcomes) {
                match (outcome, &step.id) {
                    (Ok(()), Id::Acl(_)) if batch.len() > 1 => {
                        done += batch.len();
                        say(&format!("done: {} ACLs ({done} of {total})", batch.len()));
                    }
                    (Ok(()), id) => {
                        done += 1;
                        say(&format!("done: {id} ({done} of {total})"));
                    }
                    (Err(error), Id::Acl(_)) => failure = Some(error),
                    (Err(error), id) => {
                        failure.get_or_insert_with(|| error.context(self.files.locate(id)));
                    }
                }
            }
            if let Some(error) = failure {
                self.restore_modes(&mut cluster.registry, earlier).await;
                bail!(
                    "{}\n{done} of {total} changes were made; run `ottla apply` again for the rest",
                    message(&error)
                );
            }
        }
        Ok(())
    }

    /// Returns an outcome for each new topic, or one for the whole request.
    async fn send_batch(
        &self,
        cluster: &mut Cluster,
        batch: &[Step],
        validate_only: bool,
    ) -> Vec<Result<()>> {
        let client = &mut cluster.client;
        let outcome = match batch[0].action {
            Action::CreateTopic(_) => {
                let topics = batch.iter().filter_map(creatable).collect();
                return create_topics(client, topics, validate_only).await;
            }
            Action::AddAcl if !validate_only => acl::create(client, &acls(batch)).await,
            Action::RemoveAcl if !validate_only => acl::delete(client, &acls(batch)).await,
            _ => self.send(cluster, &batch[0], validate_only).await,
        };
        vec![outcome]
    }

    /// Restores the declared modes after a failure, because producers cannot register schemas in a
    /// subject that is left in IMPORT mode.
    async fn restore_modes(&self, registry: &mut Registry, done: &[Step]) {
        let mut modes = BTreeMap::new();
        for step in done {
            if let Action::SetMode(mode) = &step.action {
                modes.insert(&step.id, mode.as_deref());
            }
        }
        for (id, mode) in modes {
            let wanted = self
                .files
                .state
                .subjects
                .get(&id.name())
                .and_then(|it| it.mode.as_deref());
            if mode != wanted
                && let Err(error) = set_mode(registry, id, wanted).await
            {
                say(&format!(
                    "warning: cannot restore the mode of {id} ({error}); `ottla schema config --mode` sets it"
                ));
            }
        }
    }

    async fn send(&self, cluster: &mut Cluster, step: &Step, validate_only: bool) -> Result<()> {
        let client = &mut cluster.client;
        let name = step.id.name();
        let names = std::slice::from_ref(&name);
        match &step.action {
            Action::Configure => configure(client, step, validate_only).await?,
            Action::AddPartitions(count) => {
                topic::add_partitions(client, names, *count, validate_only).await?;
            }
            Action::SetReplicationFactor(factor) => {
                let outcomes = reassign::with_factor(
                    client,
                    names,
                    factor.cast_unsigned(),
                    self.moving,
                    validate_only,
                )
                .await?;
                if let Some((_, reason)) = outcomes.into_values().find_map(|(_, refusal)| refusal) {
                    bail!("{reason}");
                }
            }
            Action::Register {
                version,
                is_checkable: true,
            } if validate_only => {
                check_compatibility(&mut cluster.registry, &step.id, version).await?;
            }
            Action::StartQueue(topic) if validate_only => {
                // This fails if a consumer group has the name.
                share::member_count(client, &name).await?;
                let is_known = self.files.state.topics.contains_key(topic)
                    || !queue::partitions_of(client, topic).await?.is_empty();
                ensure!(
                    is_known,
                    "its topic {topic} does not exist and is not declared"
                );
            }
            // The remaining requests cannot be validated.
            _ if validate_only => {}
            Action::SetMode(mode) => {
                set_mode(&mut cluster.registry, &step.id, mode.as_deref()).await?;
            }
            Action::StartQueue(topic) => start_queue(client, &name, topic).await?,
            Action::DeleteTopic => {
                let request = topic::delete_request(names, client.timeout_ms());
                let answer = client.call_any(&request).await?;
                for result in answer.decode()?.responses {
                    told(result.error_code, result.error_message.as_deref())?;
                }
            }
            Action::SetPassword(hashes) => {
                let password = self
                    .passwords
                    .get(&name)
                    .context("the password was not read")?;
                for hash in hashes {
                    user::alter(client, &user::upsertion(&name, *hash, password)).await?;
                }
            }
            Action::RemovePassword(hashes) => {
                for hash in hashes {
                    user::forget(client, &name, *hash).await?;
                }
            }
            _ => {
                for (method, target, body) in registry_calls(step)? {
                    cluster.registry.call(method, &target, body).await?;
                }
            }
        }
        Ok(())
    }
}

/// Divides the steps into requests.
fn batches(steps: &[Step]) -> Vec<&[Step]> {
    let share_request = |one: &Step, next: &Step| match one.id {
        Id::Acl(_) => one.action == next.action,
        _ => creates_small_topic(one) && creates_small_topic(next),
    };
    let mut batches = Vec::new();
    for run in steps.chunk_by(share_request) {
        let is_of_acls = matches!(run[0].id, Id::Acl(_));
        batches.extend(run.chunks(if is_of_acls { ACLS_MAX } else { TOPICS_MAX }));
    }
    batches
}

/// A schedule topic does not count, because its target must exist before the request.
fn creates_small_topic(step: &Step) -> bool {
    let Action::CreateTopic(topic) = &step.action else {
        return false;
    };
    topic
        .partitions
        .is_none_or(|it| it <= SMALL_TOPIC_PARTITIONS_MAX)
        && schedules::target_in(&topic.settings).is_none()
}

/// Whether `step` creates a schedule topic with these settings, and another step creates its target.
/// The cluster can validate such a step in advance only as an ordinary topic.
fn is_target_created(step: &Step, settings: &ottla_metadata::Overrides, steps: &[Step]) -> bool {
    let Some(target) = schedules::target_in(settings) else {
        return false;
    };
    let id = Id::Topic(target.to_owned());
    let creates_it =
        |other: &Step| other.id == id && matches!(other.action, Action::CreateTopic(_));
    step.id != id && steps.iter().any(creates_it)
}

/// Whether the cluster may accept `step` only after `earlier`. For example, the brokers' settings
/// limit the settings of groups and enable tiering, and a schedule topic needs a target that is as
/// durable as itself.
fn depends_on(step: &Step, earlier: &Step) -> bool {
    let edits = |it: &Step, start: &str| it.edits.iter().any(|edit| edit.key.starts_with(start));
    match (&step.id, &earlier.id) {
        (Id::Group(_), Id::Settings) => edits(earlier, "group.") || edits(earlier, "errors."),
        (Id::Topic(_), Id::Settings) => edits(step, TIERING),
        (Id::Topic(_), Id::Topic(_)) if step.id != earlier.id => {
            edits(step, "flush.") && edits(earlier, "flush.")
        }
        (Id::Topic(_), Id::Topic(_)) => {
            matches!(step.action, Action::SetReplicationFactor(_))
                && edits(earlier, topic::MIN_INSYNC_REPLICAS)
        }
        _ => false,
    }
}

/// Whether a step may give the caller a permission.
fn grants(step: &Step, caller: &Caller) -> bool {
    let Id::Acl(acl) = &step.id else {
        return false;
    };
    let is_for_caller = acl.principal == EVERYBODY
        || caller
            .principal
            .as_ref()
            .is_none_or(|it| *it == acl.principal);
    step.action == Action::AddAcl && acl.permission == Permission::Allow && is_for_caller
}

fn acls(steps: &[Step]) -> Vec<Acl> {
    let acl_of = |step: &Step| match &step.id {
        Id::Acl(acl) => Some(acl.clone()),
        _ => None,
    };
    steps.iter().filter_map(acl_of).collect()
}

async fn configure(client: &mut Client, step: &Step, validate_only: bool) -> Result<()> {
    let kind = match &step.id {
        Id::Topic(_) => Kind::Topic,
        Id::Group(_) => Kind::Group,
        Id::Quota(entity) => {
            let mut limits = Vec::new();
            for edit in &step.edits {
                limits.push((
                    edit.key.as_str(),
                    edit.to.as_deref().map(str::parse::<f64>).transpose()?,
                ));
            }
            return quota::alter(client, entity, &limits, validate_only).await;
        }
        _ => Kind::Broker,
    };
    let change = Change {
        kind,
        name: step.id.name(),
        configs: step
            .edits
            .iter()
            .map(|it| (it.key.as_str(), it.to.clone()))
            .collect(),
    };
    configs::alter(client, &[change], validate_only, "cannot change").await
}

fn creatable(step: &Step) -> Option<CreatableTopic<'_>> {
    let Action::CreateTopic(topic) = &step.action else {
        return None;
    };
    let configs = topic
        .settings
        .iter()
        .map(|(key, value)| CreatableTopicConfig {
            name: key.as_str().into(),
            value: Some(value.as_str().into()),
        });
    Some(CreatableTopic {
        name: step.id.name().into(),
        // -1 leaves the choice to the broker.
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        configs: configs.collect(),
        ..CreatableTopic::default()
    })
}

fn without_schedule(mut topic: CreatableTopic<'_>) -> CreatableTopic<'_> {
    topic.configs.retain(|it| !it.name.starts_with("schedule."));
    topic
}

/// Returns an outcome for each topic, or one for the whole request if that has failed.
async fn create_topics(
    client: &mut Client,
    topics: Vec<CreatableTopic<'_>>,
    validate_only: bool,
) -> Vec<Result<()>> {
    let mut outcomes = match topic::create_each(client, topics.clone(), validate_only).await {
        Ok(outcomes) => outcomes,
        Err(error) => return vec![Err(error)],
    };
    // The earlier topics of a request use up a quota, even if they are only validated.
    for (topic, outcome) in topics.into_iter().zip(&mut outcomes) {
        if outcome.as_ref().err().and_then(code_of) == Some(ErrorCode::ThrottlingQuotaExceeded) {
            *outcome = topic::create_one(client, topic, validate_only).await;
        }
    }
    outcomes
}

async fn start_queue(client: &mut Client, name: &str, topic: &str) -> Result<()> {
    let partitions = queue::partitions_of(client, topic).await?;
    ensure!(
        !partitions.is_empty(),
        "the broker does not list its topic {topic}"
    );
    let start = share::start_at_beginning(client, name, partitions).await?;
    ensure!(
        !matches!(start, Start::Occupied),
        "it has workers: subscribe them to {topic}, or stop them"
    );
    Ok(())
}

/// The part of a path that names the subject. It is empty for the whole registry.
fn scope(id: &Id) -> Result<String> {
    match id {
        Id::Subject(name) | Id::Version(name, _) if name != REGISTRY => {
            Ok(format!("/{}", segment(name)?))
        }
        _ => Ok(String::new()),
    }
}

async fn set_mode(registry: &mut Registry, subject: &Id, mode: Option<&str>) -> Result<()> {
    let method = if mode.is_some() {
        Method::PUT
    } else {
        Method::DELETE
    };
    let target = format!("/mode{}?force=true", scope(subject)?);
    registry
        .call(method, &target, mode.map(|mode| json!({ "mode": mode })))
        .await?;
    Ok(())
}

fn schema_body(version: &Version) -> Value {
    json!({
        "schema": version.text,
        "schemaType": version.format.to_string(),
        "references": version.references,
        "metadata": version.metadata,
        "ruleSet": version.rules,
    })
}

async fn check_compatibility(registry: &mut Registry, id: &Id, version: &Version) -> Result<()> {
    let target = format!(
        "/compatibility/subjects{}/versions?verbose=true",
        scope(id)?
    );
    let answer = registry
        .call(Method::POST, &target, Some(schema_body(version)))
        .await?;
    let messages = answer["messages"].as_array().into_iter().flatten();
    let reasons: Vec<_> = messages.filter_map(Value::as_str).collect();
    ensure!(
        answer["is_compatible"].as_bool() == Some(true),
        "it is not compatible: {}",
        reasons.join("; ")
    );
    Ok(())
}

fn registry_calls(step: &Step) -> Result<Vec<(Method, String, Option<Value>)>> {
    let scope = scope(&step.id)?;
    let mut calls = Vec::new();
    match (&step.action, &step.id) {
        (Action::SetCompatibility { level, normalize }, _) => {
            // A PUT keeps the fields that it does not name.
            if step.edits.iter().any(|it| it.to.is_none()) {
                calls.push((Method::DELETE, format!("/config{scope}"), None));
            }
            if level.is_some() {
                let body = json!({ "compatibility": level, "normalize": normalize });
                calls.push((Method::PUT, format!("/config{scope}"), Some(body)));
            }
        }
        (Action::Register { version, .. }, Id::Version(_, number)) => {
            let mut body = schema_body(version);
            body["version"] = json!(number);
            body["id"] = json!(version.id);
            calls.push((
                Method::POST,
                format!("/subjects{scope}/versions"),
                Some(body),
            ));
        }
        (Action::DeleteVersion, Id::Version(_, number)) => calls.push((
            Method::DELETE,
            format!("/subjects{scope}/versions/{number}"),
            None,
        )),
        _ => bail!("this is not a step for the schema registry"),
    }
    Ok(calls)
}
