//! Implements `ottla backup list TOPIC`, which shows what each backup has under a topic name. It
//! needs only objects that every release writes.

use std::collections::BTreeSet;
use std::rc::Rc;

use ottla_client::remote::{Receipt, TopicInBackup};
use ottla_remote::Result;
use ottla_remote::backup::{Backup, LogBackup};
use ottla_remote::damage::Inspection;

use super::places::{self, Listed, Place};
use super::readers::Replays;
use super::source::{Detail, Source};
use crate::{Agent, damage, local_error};

const BACKUPS_MAX: usize = 1000;

/// The limit on the work of one listing, in downloaded bytes. The newest backup is examined even if
/// it costs more.
const BUDGET: u64 = 1 << 30;
const MANIFEST_COST: u64 = 128 << 10;
const LOG_COST: u64 = 4 << 10;

/// Estimates what it costs to look for damage and to read the groups. Objects that backups share
/// count once.
#[derive(Default)]
struct Costs {
    spent: u64,
    manifests: BTreeSet<u64>,
    lineages: BTreeSet<u64>,
}

impl Costs {
    /// Adds the cost of the next older backup, and returns whether the budget allows examining it.
    fn admit(&mut self, topic: &Source, offsets: Option<&Source>) -> bool {
        if self.spent > BUDGET {
            return false;
        }
        let is_first = self.spent == 0;
        let of_topic = topic.logs.values().map(|it| (it, false));
        let of_groups = offsets.iter().flat_map(|it| it.logs.values());
        for (log, is_downloaded) in of_topic.chain(of_groups.map(|it| (it, true))) {
            self.add(log, is_downloaded);
        }
        is_first || self.spent <= BUDGET
    }

    fn add(&mut self, log: &LogBackup, is_downloaded: bool) {
        for (_, log) in log.logs() {
            self.spent += LOG_COST;
            if log
                .manifest
                .is_some_and(|it| self.manifests.insert(it.nonce))
            {
                self.spent += MANIFEST_COST;
            }
            if is_downloaded && self.lineages.insert(log.lineage) {
                self.spent = self.spent.saturating_add(log.bytes);
            }
        }
    }
}

/// A backup whose groups have yet to be read.
struct Examined {
    /// The index of the backup's entry in `Listing::lines`.
    line: usize,
    place: Rc<Place>,
    topic: Source,
    offsets: Option<Source>,
}

struct Listing<'a> {
    agent: &'a Agent,
    name: &'a str,
    detail: Detail,
    costs: Costs,
    lines: Vec<TopicInBackup>,
    examined: Vec<Examined>,
}

pub(crate) async fn list(agent: &Agent, name: &str, wanted: Option<i64>) -> Result<Receipt> {
    let connection = agent.connection()?;
    agent.confirm_without_upload(&connection).await?;
    let mut warnings = Vec::new();
    let mut backups = places::backups(agent, wanted, &mut warnings).await?;
    if let Some(id) = wanted.filter(|_| backups.is_empty()) {
        warnings.push(format!("there is no backup {id}: see `ottla backup list`"));
        return Err(local_error(warnings.join("; ")));
    }
    if backups.len() > BACKUPS_MAX {
        backups.truncate(BACKUPS_MAX);
        warnings.push(format!(
            "only the newest {BACKUPS_MAX} backups were read: name an older one with --backup"
        ));
    }
    let mut listing = Listing {
        agent,
        name,
        detail: wanted.map_or(Detail::BRIEF, |_| Detail::FULL),
        costs: Costs::default(),
        lines: Vec::new(),
        examined: Vec::new(),
    };
    let damaged = agent.losses.nonces();
    for neighbours in backups.chunk_by(|one, next| Rc::ptr_eq(&one.place, &next.place)) {
        let inspection = Inspection::new(neighbours[0].place.bucket(), &damaged);
        for listed in neighbours {
            listing.add(listed, &inspection).await?;
        }
    }
    let mut contents = listing.read_groups().await?;
    if contents.iter().any(|it| it.restorable.is_none()) {
        warnings.push(
            "the older backups were not searched for groups and damage, because that would take \
             too long: name one of them with --backup"
                .to_owned(),
        );
    }
    contents.reverse();
    Ok(Receipt {
        warnings,
        contents,
        ..Receipt::default()
    })
}

impl Listing<'_> {
    async fn add(&mut self, listed: &Listed, inspection: &Inspection<'_>) -> Result<()> {
        match listed.read().await {
            Ok(backup) => self.examine(listed, &backup, inspection).await,
            Err(error) if error.is_loss() || listed.place.earlier_url().is_some() => {
                self.lines.push(TopicInBackup {
                    restorable: Some(false),
                    damage: vec![format!("the backup cannot be read: {error}")],
                    ..listed.line()
                });
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    async fn examine(
        &mut self,
        listed: &Listed,
        backup: &Backup,
        inspection: &Inspection<'_>,
    ) -> Result<()> {
        let Some(topic) = Source::named(backup, self.name)? else {
            return Ok(());
        };
        let offsets = Source::of_groups(backup)?;
        let mut line = listed.line();
        topic.describe(self.detail, &mut line);
        line.damage.extend(topic.lack());
        if self.costs.admit(&topic, offsets.as_ref()) {
            if let Some(lost) = inspection.first_loss(backup, &|it| topic.owns(it)).await? {
                line.damage.push(damage::lost(&lost));
                if listed.place.earlier_url().is_none() {
                    damage::announce(self.agent, listed.entry.id);
                }
            }
            line.restorable = Some(line.damage.is_empty());
            self.examined.push(Examined {
                line: self.lines.len(),
                place: listed.place.clone(),
                topic,
                offsets,
            });
        }
        self.lines.push(line);
        Ok(())
    }

    /// Goes from the oldest backup to the newest, so that each chunk is downloaded once.
    async fn read_groups(mut self) -> Result<Vec<TopicInBackup>> {
        let mut replays = Replays::default();
        while let Some(one) = self.examined.pop() {
            let found = replays
                .read(self.agent, &one.place, &one.topic, one.offsets.as_ref())
                .await?;
            let line = &mut self.lines[one.line];
            one.topic.describe_groups(&found.groups, self.detail, line);
            line.damage.extend(found.gaps);
        }
        Ok(self.lines)
    }
}
