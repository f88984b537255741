//! `ottla topic restore`.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, print};
use ottla_cli_base::{Reporting, say, schedules};
use ottla_client::{Client, Topics, printable, told};
use ottla_platform::shell::command_for;
use ottla_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use ottla_wire::messages::restore_topic::RestoreTopicRequest;
use serde::Serialize;

use super::deleted::{Kept, kept, not_kept, rfc3339_seconds};

/// The interval between checks of the topic's leaders.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The longest wait for leaders. An election can wait ten seconds for a replica that does not
/// answer.
const WAIT_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The name that the deleted topic had
    name: String,
    /// Restore it under this name, for example because a new topic has the old one
    #[arg(long = "as", value_name = "NEW_NAME")]
    new_name: Option<String>,
    /// Which of several deleted topics of this name to restore, as `ottla topic deleted` shows it
    #[arg(long, allow_hyphen_values = true)]
    id: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Restored {
    topic: String,
    topic_id: String,
    partitions: i32,
    leaderless_partitions: usize,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let kept = choose(&mut client, &options).await?;
    let name = options.new_name.as_ref().unwrap_or(&options.name);
    if options.dry_run.is_on {
        let requested = Topics::Named {
            names: std::slice::from_ref(name),
            may_create: false,
        };
        if client.metadata(requested).await?.existing(name).is_ok() {
            bail!("a topic named {name} exists: choose another name with --as");
        }
        let change = format!("restore the topic with the id {} as {name}", kept.topic_id);
        return options.dry_run.would(&change, options.reporting.format());
    }
    let request = RestoreTopicRequest {
        topic_id: kept.id,
        name: name.as_str().into(),
        timeout_ms: client.timeout_ms(),
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref())?;

    let mut leaderless = usize::try_from(kept.partitions).unwrap_or(0);
    let patience = client.timeout().min(WAIT_MAX);
    // The topic is restored whatever happens here, so the report is printed in any case.
    let _ = tokio::time::timeout(patience, async {
        loop {
            leaderless = count_leaderless(&mut client, name)
                .await
                .unwrap_or(leaderless);
            if leaderless == 0 {
                break;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    })
    .await;
    let schedule = schedules::among(&mut client, Some(std::slice::from_ref(name))).await;
    if schedule.is_ok_and(|it| !it.is_empty()) {
        say(&format!(
            "note: the schedule is paused; `{}` delivers all that has become due",
            command_for("schedule resume", name, "")
        ));
    }
    let restored = Restored {
        topic: name.clone(),
        topic_id: kept.topic_id,
        partitions: kept.partitions,
        leaderless_partitions: leaderless,
    };
    print(&restored, options.reporting.format())
}

async fn choose(client: &mut Client, options: &Options) -> Result<Kept> {
    let name = &options.name;
    let id = options.id.as_deref();
    let mut found = kept(client, Some(std::slice::from_ref(name))).await?;
    found.retain(|kept| id.is_none_or(|id| kept.topic_id == id));
    if found.len() > 1 {
        let each = |it: &Kept| {
            format!(
                "{} (deleted {})",
                it.topic_id,
                rfc3339_seconds(it.deleted_at_ms)
            )
        };
        let all: Vec<_> = found.iter().map(each).collect();
        bail!(
            "{} deleted topics were called {name}; choose one with --id: {}",
            all.len(),
            all.join(", ")
        );
    }
    let Some(kept) = found.pop() else {
        bail!(not_kept(name, id));
    };
    Ok(kept)
}

/// How many partitions have no leader; `None` while the broker does not show the topic.
async fn count_leaderless(client: &mut Client, name: &str) -> Option<usize> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(name.into()),
            ..MetadataRequestTopic::default()
        }]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let answer = client.call_any(&request).await.ok()?;
    let response = answer.decode().ok()?;
    let topic = response.topics.first();
    let partitions = topic
        .filter(|it| !it.partitions.is_empty())?
        .partitions
        .iter();
    Some(partitions.filter(|it| it.leader_id < 0).count())
}

impl Report for Restored {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let topic = printable(&self.topic);
        writeln!(
            out,
            "Restored {topic} with its records, its settings and the offsets of the groups that still exist."
        )?;
        if self.leaderless_partitions > 0 {
            writeln!(
                out,
                "{} of its {} partitions have no leader yet, because they wait for a broker or a disk that held their \
                 records. `ottla cluster health` says which, and what to do.",
                self.leaderless_partitions, self.partitions
            )?;
        }
        Ok(())
    }
}
