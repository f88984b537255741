//! The switch of a standby. It makes the source read-only, so the source's clients may still be
//! running.

use std::io;

use anyhow::{Context as _, Error, Result, anyhow, ensure};
use ottla_cli_base::output::Report as _;
use ottla_cli_base::waiting::Waiting;
use ottla_cli_base::{confirm, say};
use ottla_client::message;
use ottla_client::mirror::{MirrorStatus, Order, PartitionState};
use ottla_metadata::mirror::MirrorState;

use super::pair::{NO_STANDBY, Pair};
use super::steps::{self, Aftermath, Done, Failure, PromotionState, Step};
use super::{AT_SOURCE, Switch, UNCHANGED};
use crate::mirror::progress::{Lag, partitions};
use crate::mirror::receipt::Outcome;
use crate::mirror::{Declined, find, site};

/// The source stays writable while the copy is further behind than this, because its clients would
/// wait for the whole backlog.
const LAG_MS_MAX: u64 = 30_000;
const WAYS_OUT: &str = "Run this command again to finish the switch. To give it up, check that `ottla mirror status` here \
    shows no promotion, and then run `ottla cluster writable` against the other cluster";

pub(super) async fn run(mut pair: Pair<'_>) -> Result<()> {
    let source = site::inventory(&mut pair.there).await.context(AT_SOURCE)?;
    let done = Done {
        is_source_read_only: source.is_read_only,
        is_promoted: pair.was_promoted,
        is_reversed: pair.was_reversed,
    };
    let mut switch = check(&mut pair, done).await.context(UNCHANGED)?;
    if pair.options.dry_run {
        return pair.print(&switch);
    }
    if !pair.options.yes && !pair.was_reversed {
        switch.confirm(
            "Make the other cluster read-only, and then the standby of this one?",
            UNCHANGED,
        )?;
    }
    switch.dry_run = false;
    // Send the order again. An earlier run may have stopped before every broker knew that the
    // source is read-only, and only the order waits for that.
    let mut reached = Done {
        is_source_read_only: false,
        is_reversed: pair.was_reversed,
        ..done
    };
    let Err(error) = take_steps(&mut pair, &mut switch, &mut reached).await else {
        return pair.print(&switch);
    };
    if reached.is_promoted {
        // If the answer to the reversal is lost, the report still has its dry run.
        pair.print(&switch)?;
        return Err(error.context(NO_STANDBY));
    }
    Err(give_up(&mut pair, done, error).await)
}

/// Runs every check that works while clients change the source.
async fn check<'a>(pair: &mut Pair<'a>, done: Done) -> Result<Switch<'a>> {
    let mut switch = pair.empty_report();
    if done.is_reversed {
        return Ok(switch);
    }
    if done.is_promoted {
        // This refuses a source that was promoted after this cluster, so that the active cluster is
        // not made read-only by mistake. It does not wait for the source's consumers, because a
        // standby removes them.
        switch.reversal = pair.probe_reversal().await?;
        return Ok(switch);
    }
    pair.check_complete().await?;
    if !done.is_source_read_only {
        await_small_lag(pair).await?;
    }
    switch.reversal = pair.reverse(true).await?;
    if let Some(reversal) = &switch.reversal {
        pair.check_cuts(reversal)?;
    }
    switch.promotion = pair.promote(true).await?;
    Ok(switch)
}

async fn await_small_lag(pair: &mut Pair<'_>) -> Result<()> {
    let mut waiting = Waiting::new(pair.options.within);
    loop {
        let status = find(&mut pair.here, &pair.forward.name).await?;
        let lag = Lag::of(partitions(&status));
        let reason = match lag.ms {
            Some(ms) if ms <= LAG_MS_MAX => return Ok(()),
            Some(ms) => format!("the standby is {} seconds behind", ms / 1000),
            None => "the standby's lag is unknown".to_owned(),
        };
        ensure!(
            waiting.pause(&reason).await,
            "{reason}: see `ottla mirror status`. To let it catch up without clients, run \
             `ottla cluster read-only` against the other cluster first"
        );
    }
}

async fn take_steps<'a>(
    pair: &mut Pair<'a>,
    switch: &mut Switch<'a>,
    done: &mut Done,
) -> Result<()> {
    loop {
        match steps::next(*done) {
            Step::MakeReadOnly => {
                let order = Order::SetReadOnly { is_on: true };
                site::order(&mut pair.there, &order)
                    .await
                    .context("cannot make the other cluster read-only")?;
                say(
                    "note: the other cluster is read-only now; if this command is interrupted, run it again",
                );
                done.is_source_read_only = true;
            }
            Step::Promote => {
                switch.promotion = pair.promote(false).await?;
                done.is_promoted = true;
            }
            Step::Reverse => {
                if pair.was_promoted {
                    pair.promote(false).await?;
                }
                confirm_further_losses(pair, switch).await?;
                switch.reversal = pair.reverse(false).await?;
                done.is_reversed = true;
            }
            Step::AwaitStandby => return pair.await_start().await,
        }
    }
}

/// Asks again if the reversal would now remove more than the user confirmed. The source's clients
/// could still change it until it became read-only.
async fn confirm_further_losses<'a>(pair: &mut Pair<'a>, switch: &mut Switch<'a>) -> Result<()> {
    let latest = pair.reverse(true).await?;
    let shown = std::mem::replace(&mut switch.reversal, latest);
    let (Some(shown), Some(now)) = (&shown, &switch.reversal) else {
        return Ok(());
    };
    if pair.options.yes || loses_no_more(now, shown) {
        return Ok(());
    }
    now.write_table(&mut io::stderr().lock())?;
    confirm::ask(
        "This list differs from the first one. Make these changes in the other cluster?",
        "the other cluster stays read-only and keeps its data",
    )
}

fn loses_no_more(now: &Outcome<'_>, shown: &Outcome<'_>) -> bool {
    let confirmed = &shown.receipt.removals;
    let mut removals = now.receipt.removals.iter();
    shown.receipt.waiting_for.is_none()
        && now.cuts() == shown.cuts()
        && removals.all(|it| confirmed.contains(it))
}

/// Makes the source writable again if that is safe, and adds the state of the two clusters to the
/// error.
async fn give_up(pair: &mut Pair<'_>, before: Done, error: Error) -> Error {
    let status = find(&mut pair.here, &pair.forward.name).await;
    let failure = Failure {
        was_read_only: before.is_source_read_only,
        is_order_over: error.is::<Declined>(),
        standby: status
            .as_ref()
            .map_or(PromotionState::Unknown, promotion_state),
    };
    let state = match steps::after_failure(failure) {
        Aftermath::MakeWritable => {
            match site::order(&mut pair.there, &Order::SetReadOnly { is_on: false }).await {
                Ok(()) => {
                    "Nothing was switched, and the other cluster is writable again".to_owned()
                }
                Err(cause) => format!(
                    "The other cluster could not be made writable again ({}). {WAYS_OUT}",
                    message(&cause)
                ),
            }
        }
        Aftermath::Promoted => "This cluster is promoted, so the other one stays read-only. Run \
            this command again to finish the switch"
            .to_owned(),
        Aftermath::WasReadOnly => {
            format!("The other cluster was read-only before, and stays so. {WAYS_OUT}")
        }
        Aftermath::Uncertain => format!(
            "The last step may still take effect, so the other cluster was not made writable again. {WAYS_OUT}"
        ),
    };
    anyhow!("{}. {state}", message(&error))
}

fn promotion_state(status: &MirrorStatus) -> PromotionState {
    if status.state == MirrorState::Promoted {
        return PromotionState::Promoted;
    }
    let has_begun = |state| matches!(state, PartitionState::Promoting | PartitionState::Promoted);
    let has_promoted_topic = status.topics.iter().any(|it| it.promotion.is_some());
    if has_promoted_topic || partitions(status).any(|it| has_begun(it.state)) {
        return PromotionState::Promoting;
    }
    PromotionState::Following
}
