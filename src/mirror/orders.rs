//! Carries out an operator's orders. Creation and promotion have files of their own.

use anyhow::{Result, anyhow, bail, ensure};
use ottla_client::mirror::{Order, Receipt};
use ottla_controller::command::MirrorError;
use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{
    Mirror, MirrorChange, MirrorOptions, MirrorState, Phase, SourceSecret,
};

use super::create::{self, CreateFlags, Direction};
use super::local::{Local, edited, find, topics_of};
use super::selection::{Selection, obstacle_to_standby};
use super::sync::Syncer;
use super::{history, origin, site, standby};
use crate::failover::freeze::NotYet;
use crate::failover::promote;
use crate::failover::reversal::Plan;
use crate::records::contradiction::{Contradiction, NEW_SOURCE};
use crate::records::verify;

/// The maximum size of an order. Most of an order is stored in the metadata.
const ORDER_BYTES_MAX: usize = 4 << 20;

pub(super) async fn carry_out(
    local: &Local,
    name: &str,
    action: &str,
    order: &[u8],
) -> Result<Receipt> {
    ensure!(local.image().supports(Feature::Mirrors), MirrorError::Level);
    ensure!(
        order.len() <= ORDER_BYTES_MAX,
        "the options and the TLS stores of a mirror may take {ORDER_BYTES_MAX} bytes at most"
    );
    // The parser's message could quote the secret.
    let order: Order = serde_json::from_slice(order).map_err(|_| {
        anyhow!("the broker cannot parse the mirror request: use the same release of `ottla` as the brokers")
    })?;
    ensure!(
        order.action() == action,
        "the mirror request's content does not match the action that it declares for the audit log"
    );
    let is_standby = matches!(order, Order::CreateStandby { .. });
    match order {
        Order::Create {
            options,
            secret,
            paused,
            reverse,
            dry_run,
            before_promotion,
        }
        | Order::CreateStandby {
            options,
            secret,
            paused,
            reverse,
            dry_run,
            before_promotion,
        } => {
            let direction = match (reverse, before_promotion && dry_run) {
                (false, _) => Direction::Forward,
                (true, false) => Direction::Reverse,
                (true, true) => Direction::ReverseLater,
            };
            let flags = CreateFlags {
                direction,
                is_standby,
                dry_run,
            };
            let mirror = create::new_mirror(options, secret, paused);
            let created = Box::pin(create::create(local, name, mirror, flags)).await;
            return if direction == Direction::ReverseLater {
                created.or_else(NotYet::into_receipt)
            } else {
                created
            };
        }
        Order::MakeStandby { dry_run } => {
            return Box::pin(standby::convert(local, name, dry_run)).await;
        }
        Order::SetReadOnly { is_on } => site::set_read_only(local, is_on).await?,
        Order::ExportUsers { principal } => site::export_users(local, principal.as_deref()).await?,
        Order::Promote {
            topics,
            force,
            dry_run,
        } => return promote::promote(local, name, &topics, force, dry_run).await,
        Order::Alter { options, secret } => alter(local, name, &options, secret.as_ref()).await?,
        Order::Pause => {
            local
                .update(name, &mut |image| {
                    with_state(image, name, MirrorState::Paused, MirrorChange::default())
                })
                .await?;
        }
        Order::Resume => return resume(local, name).await,
        Order::CopyAgain { topics } => {
            let notes = never_promoted(find(&local.image(), name)?, &topics);
            local
                .update(name, &mut |image| copy_again(image, name, &topics))
                .await?;
            return Ok(Receipt {
                notes,
                ..Receipt::default()
            });
        }
        Order::AcceptSource { dry_run } => return origin::accept(local, name, dry_run).await,
        Order::Sync => return verify::sync(local, name).await,
        Order::Verify {
            topic,
            partition,
            from,
        } => return verify::records(local, name, &topic, partition, from).await,
        Order::Delete => {
            local
                .update(name, &mut |image| {
                    Ok(removal(
                        find(image, name)?,
                        history::of(image, name).is_reversal,
                    ))
                })
                .await?;
        }
    }
    Ok(Receipt::default())
}

/// Returns the change that deletes a mirror. If the mirror was never promoted, its ACLs and quotas
/// are deleted too. Otherwise the next mirror would treat them as local, and never revoke them.
/// After a reversal they stay, because they were this cluster's own.
fn removal(old: &Mirror, is_reversal: bool) -> MirrorChange {
    let is_abandoned =
        !is_reversal && old.promoted.is_empty() && old.state != MirrorState::Promoted;
    let mirror = is_abandoned.then(|| Mirror {
        acls: Vec::new(),
        quotas: Vec::new(),
        ..old.clone()
    });
    MirrorChange {
        mirror,
        is_removal: true,
        ..MirrorChange::default()
    }
}

fn with_state(
    image: &MetadataImage,
    name: &str,
    state: MirrorState,
    change: MirrorChange,
) -> Result<MirrorChange> {
    let old = find(image, name)?;
    ensure!(
        old.state != MirrorState::Promoted,
        "the mirror {name} is promoted and copies nothing any more: remove it with `ottla mirror delete`"
    );
    Ok(MirrorChange {
        mirror: Some(Mirror {
            state,
            ..old.clone()
        }),
        ..change
    })
}

async fn resume(local: &Local, name: &str) -> Result<Receipt> {
    let mut plan = Plan::default();
    plan.finish(local, name).await?;
    let mut decide = |image: &MetadataImage| {
        let mut stops = topics_of(image, name)
            .into_values()
            .flat_map(|(_, it)| &it.stops);
        let is_new_source = history::standing(image, name).is_contradicted
            || stops.any(|it| it.reason == NEW_SOURCE);
        ensure!(!is_new_source, NEW_SOURCE);
        standby::check_resumable(image, name)?;
        let mut change = edited(image, name, &|_, state| {
            state.stops.clear();
            if matches!(state.phase, Phase::Frozen(_)) {
                state.phase = Phase::Following;
            }
        });
        let mut history = history::of(image, name);
        // Accept the missed records only if the mirror is running. An operator who only ends a
        // pause has not decided about them.
        if find(image, name)?.state == MirrorState::Running {
            for missed in &mut history.missed {
                missed.is_accepted = true;
            }
        }
        change.addition = history::stored(image, name, history);
        with_state(image, name, MirrorState::Running, change)
    };
    local.update(name, &mut decide).await?;
    let kept = plan.receipts.values().filter_map(|it| {
        Some(format!(
            "the topic {} is copied again, because {}; `ottla topic deleted` shows the old one",
            it.name,
            it.kept.as_ref()?.reason
        ))
    });
    Ok(Receipt {
        notes: kept.collect(),
        ..Receipt::default()
    })
}

fn copy_again(image: &MetadataImage, name: &str, topics: &[String]) -> Result<MirrorChange> {
    let mut mirror = find(image, name)?.clone();
    ensure!(
        mirror.state != MirrorState::Promoted,
        "the mirror {name} is promoted as a whole: create another mirror for these topics"
    );
    standby::check_resumable(image, name)?;
    let selection = Selection::of(&mirror.options)?;
    for topic in topics {
        ensure!(
            selection.has_topic(topic),
            "the mirror does not select the topic {topic}: change that with `ottla mirror alter`"
        );
        ensure!(
            image
                .topics()
                .by_name(topic)
                .is_none_or(|it| image.mirrors().writer_of(it.id()) == Some(name)),
            "the topic {topic} is writable in this cluster: save the records that were written here and delete it, \
             so that the mirror can copy it again"
        );
    }
    mirror.promoted.retain(|it| !topics.contains(it));
    Ok(MirrorChange {
        mirror: Some(mirror),
        ..MirrorChange::default()
    })
}

/// Returns a note for each topic that [`copy_again`] does not affect, because its name may be
/// misspelt.
fn never_promoted(mirror: &Mirror, topics: &[String]) -> Vec<String> {
    let others = topics.iter().filter(|it| !mirror.promoted.contains(it));
    others
        .map(|it| {
            format!("the mirror has no promoted topic {it}, so --topic changes nothing for it")
        })
        .collect()
}

async fn alter(
    local: &Local,
    name: &str,
    options: &MirrorOptions,
    secret: Option<&SourceSecret>,
) -> Result<()> {
    let altered = |old: &Mirror| {
        ensure!(
            secret.is_some()
                || options.source == old.options.source
                || old.secret == SourceSecret::default(),
            "the stored credentials are only sent to the addresses that they were given for: give --source-config together with --source"
        );
        Ok(Mirror {
            options: options.clone(),
            secret: secret.unwrap_or(&old.secret).clone(),
            ..old.clone()
        })
    };
    let image = local.image();
    let old = find(&image, name)?;
    let mut sync = Syncer::new(local, name, &altered(old)?)?;
    if let Some(obstacle) = obstacle_to_standby(options).filter(|_| sync.is_standby) {
        bail!("the mirror {name} is a standby, so it cannot leave anything out ({obstacle})");
    }
    let mut added = options.topics.clone();
    added.retain(|topic| !old.options.topics.contains(topic));
    if secret.is_some() || options.source != old.options.source || !added.is_empty() {
        create::check_named(&added, &sync.source.metadata(None).await?)?;
    }
    let mut decide = |image: &MetadataImage| {
        let old = find(image, name)?;
        let change = edited(image, name, &|_, state| {
            if options.allow_missed_deletes && !old.options.allow_missed_deletes {
                // Clear all stops except contradictions. A partition that had stopped for a reason
                // other than missed deletes stops again.
                state
                    .stops
                    .retain(|it| Contradiction::of(&it.reason).is_some());
            }
        });
        let mut mirror = altered(old)?;
        if mirror.state != MirrorState::Promoted {
            mirror
                .promoted
                .retain(|it| !added.contains(it) || image.topics().by_name(it).is_some());
        }
        Ok(MirrorChange {
            mirror: Some(mirror),
            ..change
        })
    };
    local.update(name, &mut decide).await
}

#[cfg(test)]
mod tests {
    use ottla_metadata::quota::{QuotaEntity, QuotaKey, QuotaValue};

    use super::*;

    #[test]
    fn only_an_abandoned_mirror_takes_its_rights_along() {
        let quota = (
            QuotaEntity::default(),
            QuotaKey::ProducerByteRate,
            QuotaValue::new(1.0).unwrap(),
        );
        for (state, promoted, is_reversal, are_removed) in [
            (MirrorState::Running, None, false, true),
            (MirrorState::Paused, None, false, true),
            (MirrorState::Running, None, true, false),
            (MirrorState::Running, Some("orders"), false, false),
            (MirrorState::Promoted, None, false, false),
        ] {
            let old = Mirror {
                state,
                promoted: promoted.into_iter().map(str::to_owned).collect(),
                quotas: vec![quota.clone()],
                ..create::new_mirror(MirrorOptions::default(), SourceSecret::default(), false)
            };
            let left = removal(&old, is_reversal).mirror.unwrap_or(old).quotas;
            assert_eq!(
                left.is_empty(),
                are_removed,
                "{state:?} {promoted:?} {is_reversal}"
            );
        }
    }
}
