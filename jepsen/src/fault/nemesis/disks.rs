//! The steps that damage a node's files or take its disk away, and those that end these faults: a
//! scrub that shows that the node has repaired its files, and the return of the disks.

use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla::clock;
use ottla::wire::messages::describe_logs::DescribeLogsRequest;
use ottla::wire::messages::repair_logs::RepairLogsRequest;
use tokio::time::sleep;

use super::{LOOK_EVERY, Nemesis, numbers, stop, supervise_nodes};
use crate::fault::outcome::OperationError;
use crate::fault::plan::Who;
use crate::fault::run::{patience, unrecovered_problem};
use crate::fault::scenario::met;
use crate::fault::shared::TOPIC;
use crate::fault::topic::{ANSWER_WITHIN, accepted};
use crate::history::Datum;

/// The scrubber has the lowest priority, so on a busy machine a scrub takes much longer than a
/// recovery.
const SCRUB_WITHIN: Duration = Duration::from_mins(2);

impl Nemesis {
    pub(super) async fn spread_over_disks(&self) {
        self.move_to_directory(Who::All, 0, |partition| partition % 2 == 1)
            .await;
        self.move_to_directory(Who::All, 1, |partition| partition % 2 == 0)
            .await;
    }

    pub(super) fn return_disk(&mut self, who: Who) -> Result<()> {
        self.each(who, "return-disk", |this, id| {
            this.cluster.borrow_mut().set_absence(id, None)
        })
    }

    /// Restarts each node that lacks its second disk with that disk. A stand-in vanishes at that
    /// moment, so the other nodes must first have all its records, as before a disk is replaced.
    pub(super) async fn return_disks_in_turn(&mut self) -> Result<()> {
        for (place, id) in self.order.clone().into_iter().enumerate() {
            if !self.cluster.borrow().lacks_disk(id) {
                continue;
            }
            self.is_whole = false;
            self.start_nodes(Who::All)?;
            let within = patience(&self.shared);
            if !self.shared.get_in_sync_where_led(within).await {
                self.shared.problem(format!(
                    "while disks are missing, replicas of partitions with a leader do not catch up within {within:?}"
                ));
            }
            let node = Who::At(place);
            self.return_disk(node)?;
            self.record("stop", numbers(&[id]));
            stop(&self.shared, &self.cluster, &[id]).await?;
            self.start_nodes(node)?;
        }
        Ok(())
    }

    pub(super) fn damage(&mut self, who: Who) -> Result<()> {
        let ids = self.nodes(who);
        self.record("damage", numbers(&ids));
        for id in ids {
            let damaged =
                self.cluster
                    .borrow_mut()
                    .damage(id, |log| log.starts_with(TOPIC), &mut self.rng);
            for what in damaged.with_context(|| format!("damage node {id}"))? {
                self.shared.meet(met::DAMAGED_FILE);
                self.record("damaged-file", Datum::Text(what));
            }
        }
        Ok(())
    }

    /// Scrubs the damaged node until it finds nothing. Damage that nobody has read yet could
    /// otherwise combine with the next fault to destroy every copy of a record.
    pub(super) async fn finish_repairs(&self) -> Result<()> {
        let Some(id) = self.cluster.borrow().damaged else {
            return Ok(());
        };
        self.record("scrub", numbers(&[id]));
        let within = patience(&self.shared);
        let until = clock::uptime() + SCRUB_WITHIN;
        loop {
            let whole = self.shared.become_whole(self.replication, within).await;
            if whole.is_none() {
                self.shared.problem(unrecovered_problem());
                break;
            }
            let outcome = self.scrub(id, until).await;
            if matches!(outcome, Ok(true)) {
                self.shared.meet(met::CLEAN_SCRUB);
                break;
            }
            if clock::uptime() > until {
                let why = outcome.map_or_else(
                    |error| error.to_string(),
                    |_| "no scrub finds all its logs intact".to_owned(),
                );
                self.shared
                    .problem(format!("node {id} does not repair its files: {why}"));
                break;
            }
        }
        // The log lines about this damage have to be read while they are still expected.
        supervise_nodes(&self.shared, &self.cluster)?;
        self.cluster.borrow_mut().damaged = None;
        Ok(())
    }

    /// Runs one scrub. Returns whether it has read every log of the node in time and has found them
    /// all intact.
    async fn scrub(&self, id: i32, until: Duration) -> Result<bool, OperationError> {
        let start = RepairLogsRequest {
            topics: None,
            ..RepairLogsRequest::default()
        };
        let answer = self.shared.ask(id, &start, ANSWER_WITHIN).await?;
        accepted(Some(
            answer.decode().map_err(OperationError::Call)?.error_code,
        ))?;
        let describe = DescribeLogsRequest {
            topics: None,
            open: false,
        };
        while clock::uptime() <= until {
            sleep(LOOK_EVERY).await;
            let answer = self.shared.ask(id, &describe, ANSWER_WITHIN).await?;
            let response = answer.decode().map_err(OperationError::Call)?;
            accepted(Some(response.error_code))?;
            let pass = &response.requested_scrub;
            if !pass.is_running {
                let is_complete = pass.finished_ms >= 0 && pass.logs_unread == 0;
                return Ok(is_complete && pass.logs_damaged == 0 && response.topics.is_empty());
            }
        }
        Ok(false)
    }
}
