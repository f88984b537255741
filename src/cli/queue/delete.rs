//! `ottla queue delete`: removes the resources that `ottla queue create` has created.
//!
//! The group is deleted first, because its coordinator refuses the deletion while the queue has
//! workers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use anyhow::{Context as _, Result, bail, ensure};
use ottla_cli_base::configs::{self, Change, Entry, Kind};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, print};
use ottla_cli_base::{Reporting, access, confirm, consequences, say, share};
use ottla_client::{Client, told};
use ottla_config::share::DEAD_LETTER_TOPIC;
use ottla_platform::shell::{command_for, last_arguments};
use ottla_telemetry::listing::listed;
use serde::Serialize;

use super::partitions_of;
use super::summary::Summary;
use crate::group::delete::delete_if_present;
use crate::{group, topic};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The queue, which must have no workers
    #[arg(value_name = "QUEUE")]
    group: String,
    /// Also delete its topics and its dead-letter topic; this fails if another group or queue that
    /// you may see uses one
    #[arg(long)]
    with_topics: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Deletion<'a> {
    dry_run: bool,
    queue: &'a str,
    /// Includes the dead-letter topic.
    topics: Vec<String>,
    with_topics: bool,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let queue = options.group.as_str();
    let mut settings = configs::entries(&mut client, Kind::Group, queue).await?;
    settings.retain(|it| it.source == configs::OF_GROUP);
    let mut topics = match Summary::load(&mut client, queue).await? {
        Some(summary) if summary.workers == Some(0) => summary.topics,
        Some(_) => bail!(
            "queue {queue} has workers: stop them first; `{}` shows them",
            command_for("group describe", queue, "--members")
        ),
        None if settings.iter().any(|it| it.key.starts_with("share.")) => {
            say(&format!(
                "warning: only the settings of queue {queue} are left, so the topics with its jobs are unknown, and are not deleted"
            ));
            Vec::new()
        }
        None => bail!("queue {queue} does not exist; `ottla queue list` shows the queues"),
    };
    if let Some(letters) = dead_letter_topic(&settings)
        && !partitions_of(&mut client, &letters).await?.is_empty()
    {
        topics.push(letters);
    }
    let deletion = Deletion {
        dry_run: options.dry_run.is_on,
        queue,
        with_topics: options.with_topics && !topics.is_empty(),
        topics,
    };
    let mut subject = format!("the queue {queue} with its progress and settings");
    if deletion.with_topics {
        let protected = topic::protected(&mut client, &deletion.topics).await?;
        deletion.check_topics(&users_by_topic(&mut client).await?, &protected)?;
        access::note_hidden(&mut client, "groups and topics").await;
        subject = format!(
            "{subject}, and all records of {}",
            deletion.topics.join(", ")
        );
    }
    consequences::announce(group::delete::consequence(&client, &[queue.to_owned()]).await);
    if deletion.with_topics {
        consequences::announce(
            ottla_cli_base::extent::of_deletion(&client, &deletion.topics).await,
        );
    }
    if !deletion.dry_run {
        if !options.yes {
            confirm::deletion_of(&subject)?;
        }
        deletion.carry_out(&mut client, &settings).await?;
    }
    options.dry_run.note_unvalidated();
    print(&deletion, options.reporting.format())?;
    if !deletion.with_topics && !deletion.topics.is_empty() {
        let users = users_by_topic(&mut client).await.ok();
        let advice = users.and_then(|it| deletion.advice_on_unused_topics(&it));
        say(&format!(
            "note: a new queue would deliver the kept jobs again, even finished ones{}",
            advice.unwrap_or_default()
        ));
    }
    Ok(())
}

fn dead_letter_topic(settings: &[Entry]) -> Option<String> {
    super::create::value_of(settings, DEAD_LETTER_TOPIC).map(str::to_owned)
}

/// The groups that read each topic, and the queues that send their dead letters there.
async fn users_by_topic(client: &mut Client) -> Result<BTreeMap<String, BTreeSet<String>>> {
    const UNKNOWN: &str = "cannot tell whether other groups use the topics, so nothing was deleted";
    let mut users = group::list::readers_by_topic(client)
        .await
        .context(UNKNOWN)?;
    let queues = group::list::queues(client).await.context(UNKNOWN)?;
    ensure!(queues.unavailable.is_empty(), UNKNOWN);
    for queue in queues.entries {
        let settings = configs::entries(client, Kind::Group, &queue)
            .await
            .context(UNKNOWN)?;
        if let Some(topic) = dead_letter_topic(&settings) {
            users.entry(topic).or_default().insert(queue);
        }
    }
    Ok(users)
}

impl Deletion<'_> {
    fn check_topics(
        &self,
        users: &BTreeMap<String, BTreeSet<String>>,
        protected: &[String],
    ) -> Result<()> {
        const WAY_OUT: &str = "so nothing was deleted: leave out --with-topics";
        for topic in &self.topics {
            ensure!(
                !topic::is_internal(topic),
                "topic {topic} is internal, {WAY_OUT}"
            );
            ensure!(
                !protected.contains(topic),
                "topic {topic} has delete.protection=true, {WAY_OUT}"
            );
            let others: Vec<_> = users
                .get(topic)
                .into_iter()
                .flatten()
                .filter(|it| *it != self.queue)
                .collect();
            ensure!(
                others.is_empty(),
                "topic {topic} is also used by {}, {WAY_OUT}",
                listed(others)
            );
        }
        Ok(())
    }

    async fn carry_out(&self, client: &mut Client, settings: &[Entry]) -> Result<()> {
        let reset = [Change {
            kind: Kind::Group,
            name: self.queue.to_owned(),
            configs: settings.iter().map(|it| (it.key.as_str(), None)).collect(),
        }];
        configs::alter(client, &reset, true, "queue").await?;
        delete_if_present(client, self.queue).await?;
        if self.with_topics {
            self.delete_topics(client).await.with_context(|| {
                format!(
                    "the queue is deleted, but not all its topics ({})",
                    self.how_to_delete_topics()
                )
            })?;
        }
        configs::alter(client, &reset, false, "queue")
            .await
            .context(
                "the queue is deleted, but its settings remain until you repeat the command",
            )?;
        delete_if_present(client, &share::bookmark_of(self.queue))
            .await
            .context("the queue is deleted, but the position of its redrives may remain")
    }

    async fn delete_topics(&self, client: &mut Client) -> Result<()> {
        let request = topic::delete_request(&self.topics, client.timeout_ms());
        let answer = client.call_any(&request).await?;
        for topic in answer.decode()?.responses {
            told(topic.error_code, topic.error_message.as_deref())?;
        }
        Ok(())
    }

    /// Producers, hidden groups and consumers without a group are not among the `users`, so the
    /// advice has a condition.
    fn advice_on_unused_topics(
        &self,
        users: &BTreeMap<String, BTreeSet<String>>,
    ) -> Option<String> {
        let mut unused = self.topics.clone();
        unused.retain(|topic| {
            users
                .get(topic)
                .into_iter()
                .flatten()
                .all(|it| it == self.queue)
        });
        (!unused.is_empty()).then(|| {
            format!(
                "; no other group that you may see uses {}, so if no application needs those \
                 records, run `ottla topic delete {}`",
                unused.join(", "),
                last_arguments(&unused)
            )
        })
    }

    fn how_to_delete_topics(&self) -> String {
        format!(
            "`ottla topic delete {}` deletes them",
            last_arguments(&self.topics)
        )
    }
}

impl Report for Deletion<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let deleted = if self.dry_run {
            "would-delete"
        } else {
            "deleted"
        };
        let mut table = Table::new(&["PART", "NAME", "STATUS"]);
        table.row([&"queue", &self.queue, &deleted]);
        for topic in &self.topics {
            table.row([
                &"topic",
                topic,
                &if self.with_topics { deleted } else { "kept" },
            ]);
        }
        table.write(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unprotected_topics_that_nobody_else_uses_are_deleted() {
        let deletion = Deletion {
            dry_run: false,
            queue: "q",
            topics: vec!["jobs".to_owned(), "dlq.q".to_owned()],
            with_topics: true,
        };
        for (topic, user, protected, is_allowed) in [
            ("jobs", "q", "other", true),
            ("other", "audit", "other", true),
            ("jobs", "audit", "other", false),
            ("dlq.q", "audit", "other", false),
            ("jobs", "q", "dlq.q", false),
        ] {
            let users = BTreeMap::from([(topic.to_owned(), BTreeSet::from([user.to_owned()]))]);
            let verdict = deletion.check_topics(&users, &[protected.to_owned()]);
            assert_eq!(verdict.is_ok(), is_allowed, "{topic} {user} {protected}");
        }
    }
}
