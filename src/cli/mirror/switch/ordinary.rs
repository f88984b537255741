//! The switch of a mirror that is not a standby. The operator must have stopped the source's
//! clients.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::waiting::Waiting;
use ottla_client::mirror::MirrorStatus;
use ottla_telemetry::listing::listed;

use super::UNCHANGED;
use super::pair::{NO_STANDBY, Pair};
use crate::mirror::receipt::{Outcome, STILL_WRITTEN};

/// A source that is back after an outage must receive no record for this long before it is
/// reversed.
const STANDSTILL: Duration = Duration::from_secs(2);

pub(super) async fn run(mut pair: Pair<'_>) -> Result<()> {
    let options = pair.options;
    if !pair.was_promoted {
        pair.check_complete().await?;
    }
    let mut switch = pair.empty_report();
    switch.reversal = pair.reverse(true).await.context(UNCHANGED)?;
    if let Some(reversal) = &switch.reversal {
        pair.check_cuts(reversal)?;
        check_selected(pair.forward, reversal)?;
    }
    if options.dry_run || !options.yes {
        switch.promotion = pair.promote(true).await?;
    }
    if options.dry_run {
        return pair.print(&switch);
    }
    if !options.yes && !pair.was_reversed {
        switch.confirm(
            "Make this cluster the active one, and the other one its standby?",
            UNCHANGED,
        )?;
    }
    let mut waiting = Waiting::new(options.within);
    while pair.was_promoted && switch.reversal.is_some() {
        tokio::time::sleep(STANDSTILL).await;
        let shown = std::mem::replace(&mut switch.reversal, pair.reverse(true).await?);
        let has_same_cuts =
            shown.as_ref().map(Outcome::cuts) == switch.reversal.as_ref().map(Outcome::cuts);
        if has_same_cuts || pair.was_reversed {
            break;
        }
        ensure!(
            options.yes
                && waiting
                    .pause("the other cluster is still being written to")
                    .await,
            STILL_WRITTEN
        );
    }
    switch.dry_run = false;
    switch.promotion = pair.promote(false).await?;
    // If the answer is lost, the report still has the dry run of the reversal.
    let followed = match pair.reverse(false).await {
        Ok(reversal) => {
            switch.reversal = reversal;
            pair.await_start().await
        }
        Err(error) => Err(error),
    };
    pair.print(&switch)?;
    followed.context(NO_STANDBY)
}

fn check_selected(forward: &MirrorStatus, reversal: &Outcome<'_>) -> Result<()> {
    let reversed: HashSet<_> = reversal.receipt.topics.iter().map(|it| &it.name).collect();
    let names = forward.topics.iter().map(|it| &it.name);
    let left = listed(names.filter(|name| !reversed.contains(name)));
    ensure!(
        left.is_empty(),
        "the mirror has topics that it no longer selects, which would stay writable in both \
         clusters ({left}): select them with `ottla mirror alter`, or delete them here"
    );
    Ok(())
}
