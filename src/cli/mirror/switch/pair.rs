//! The two clusters of a switch, and the steps that every kind of mirror takes.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::output::{print, printable};
use ottla_cli_base::waiting::Waiting;
use ottla_client::Client;
use ottla_client::mirror::{MirrorStatus, Order, PartitionState, Receipt};
use ottla_metadata::mirror::MirrorState;

use super::{Options, Switch};
use crate::mirror::create::Creation;
use crate::mirror::progress::{faults, partitions};
use crate::mirror::promote::Promotion;
use crate::mirror::receipt::{Action, Outcome};
use crate::mirror::{find, repeat, send};

const CANNOT_FOLLOW: &str = "the other cluster cannot follow this one. The following error comes from that cluster, so \"here\", \
    \"this\" and \"local\" mean the other cluster";
pub(super) const NO_STANDBY: &str = "this cluster is active and its clients can start, but it has no working \
    standby yet, so run the command again";

pub(super) struct Pair<'a> {
    pub(super) options: &'a Options,
    pub(super) here: Client,
    pub(super) there: Client,
    /// The id of this cluster.
    pub(super) cluster_id: &'a str,
    /// This cluster's mirror when the command started.
    pub(super) forward: &'a MirrorStatus,
    /// The name of the reverse mirror on the source.
    pub(super) back: &'a str,
    pub(super) creation: Creation,
    /// Whether another run has done these steps.
    pub(super) was_promoted: bool,
    pub(super) was_reversed: bool,
}

impl<'a> Pair<'a> {
    pub(super) fn empty_report(&self) -> Switch<'a> {
        Switch {
            mirror: &self.forward.name,
            reverse_mirror: self.back,
            standby: self.forward.standby,
            dry_run: true,
            promotion: None,
            reversal: None,
        }
    }

    pub(super) fn print(&self, switch: &Switch<'_>) -> Result<()> {
        let outcomes = switch.promotion.iter().chain(&switch.reversal);
        ottla_cli_base::consequences::record(outcomes.flat_map(Outcome::consequences));
        print(switch, self.options.mirror.reporting.format())
    }

    /// Runs a sync, and fails if the copy lacks anything that further waiting would not copy.
    pub(super) async fn check_complete(&mut self) -> Result<()> {
        let synced = send(&mut self.here, &self.forward.name, &Order::Sync).await?;
        ensure!(
            synced.missing.is_empty(),
            "the copy is not complete, so nothing was switched. {}",
            printable(&synced.missing.join(". "))
        );
        Ok(())
    }

    /// Fails if the reversal would remove records, because a planned switch must not lose any.
    pub(super) fn check_cuts(&self, reversal: &Outcome<'_>) -> Result<()> {
        ensure!(
            self.was_promoted || reversal.cuts().is_empty(),
            "the source has late writes in topics that were promoted earlier, which \
             `ottla mirror status` lists: delete those topics here and copy them again, or accept \
             the loss with `ottla mirror promote` before you switch"
        );
        Ok(())
    }

    /// Sends the order even if the mirror is already promoted, to finish the aborts of an
    /// interrupted promotion.
    pub(super) async fn promote(&mut self, dry_run: bool) -> Result<Option<Outcome<'a>>> {
        let promotion = Promotion {
            mirror: &self.forward.name,
            standby: self.forward.standby,
            topics: Vec::new(),
            force: false,
            within: self.options.within,
        };
        let outcome = promotion.attempts(&mut self.here, dry_run).await?;
        Ok((!self.was_promoted).then_some(outcome))
    }

    pub(super) async fn reverse(&mut self, dry_run: bool) -> Result<Option<Outcome<'a>>> {
        if self.was_reversed {
            return Ok(None);
        }
        let order = self.creation.order(dry_run, dry_run);
        let answer = repeat(&mut self.there, self.back, &order, self.options.within).await;
        self.reversal(answer, dry_run).await
    }

    /// Runs one dry run of the reversal, without retrying. The result may report only what the
    /// reversal is waiting for.
    pub(super) async fn probe_reversal(&mut self) -> Result<Option<Outcome<'a>>> {
        let answer = send(&mut self.there, self.back, &self.creation.order(true, true)).await;
        self.reversal(answer, true).await
    }

    /// Returns `None` if another run has reversed the source in the meantime. The source finishes
    /// the order of an interrupted run, and then refuses this run's dry run because the mirror
    /// exists.
    async fn reversal(
        &mut self,
        answer: Result<Receipt>,
        dry_run: bool,
    ) -> Result<Option<Outcome<'a>>> {
        let is_failed_dry_run = dry_run && answer.is_err();
        if is_failed_dry_run && self.was_promoted && self.source_confirms_reversal().await {
            self.was_reversed = true;
            return Ok(None);
        }
        Ok(Some(Outcome {
            mirror: self.back,
            standby: self.forward.standby,
            dry_run,
            receipt: answer.context(CANNOT_FOLLOW)?,
            action: Action::Reverse,
        }))
    }

    async fn source_confirms_reversal(&mut self) -> bool {
        let mirror = find(&mut self.there, self.back).await;
        mirror.is_ok_and(|it| {
            it.source_cluster_id == self.cluster_id && it.state != MirrorState::Promoted
        })
    }

    pub(super) async fn await_start(&mut self) -> Result<()> {
        await_start(&mut self.there, self.back, self.options.within).await
    }
}

/// Finishes an interrupted reversal, and waits until every partition is being copied. A large topic
/// may take much longer to catch up.
async fn await_start(client: &mut Client, name: &str, within: Duration) -> Result<()> {
    let status = find(client, name).await?;
    ensure!(
        status.state != MirrorState::Paused,
        "the other cluster's mirror {name} is paused: run `ottla mirror resume` there if it should follow"
    );
    if partitions(&status).any(|it| it.state == PartitionState::Promoting) {
        send(client, name, &Order::Resume).await?;
    }
    let mut waiting = Waiting::new(within);
    loop {
        let status = find(client, name).await?;
        let is_copying = partitions(&status).all(|it| it.state == PartitionState::Mirroring);
        if is_copying && status.sync.synced_at_ms.is_some() && faults(&status).is_none() {
            if !status.complete {
                ottla_cli_base::say(&format!(
                    "note: the standby is catching up; `ottla mirror status {name} --wait` there waits for it"
                ));
            }
            return Ok(());
        }
        let reason = faults(&status)
            .into_iter()
            .chain(status.missing.iter().cloned())
            .collect::<Vec<_>>()
            .join(". ");
        ensure!(
            partitions(&status).all(|it| it.state != PartitionState::Stopped)
                && waiting.pause(&reason).await,
            printable(&reason)
        );
    }
}
