//! Carries out an operator's orders. Creation and promotion have files of their own.

use anyhow::{Result, anyhow, ensure};
use ottla_client::mirror::{Order, Receipt};

use super::local::{Local, edited, find};
use super::sync::Syncer;
use super::{create, promote};
use crate::controller::command::MirrorError;
use crate::metadata::MetadataImage;
use crate::metadata::mirror::{
    Mirror, MirrorChange, MirrorOptions, MirrorState, Phase, SourceSecret,
};
use crate::metadata::record::MIRRORS_SINCE;

/// The largest order. Most of it is stored in the metadata.
const ORDER_BYTES_MAX: usize = 4 << 20;

pub(super) async fn carry_out(
    local: &Local,
    name: &str,
    action: &str,
    order: &[u8],
) -> Result<Receipt> {
    ensure!(
        local.image().feature_level() >= MIRRORS_SINCE,
        MirrorError::Level
    );
    ensure!(
        order.len() <= ORDER_BYTES_MAX,
        "the options and the TLS stores of a mirror may take {ORDER_BYTES_MAX} bytes at most"
    );
    // The parser's message could quote the secret.
    let order: Order = serde_json::from_slice(order).map_err(|_| {
        anyhow!("the order cannot be read: use the `ottla` of the brokers' release")
    })?;
    ensure!(
        order.action() == action,
        "the order is not the action that the audit log would name"
    );
    match order {
        Order::Create {
            options,
            secret,
            paused,
            reverse,
            dry_run,
        } => {
            let state = if paused {
                MirrorState::Paused
            } else {
                MirrorState::Running
            };
            let mirror = Mirror {
                options,
                secret,
                source_cluster: String::new(),
                state,
                promoted: Vec::new(),
                acls: Vec::new(),
                quotas: Vec::new(),
            };
            return create::create(local, name, mirror, reverse, dry_run).await;
        }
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
        Order::Resume => resume(local, name).await?,
        Order::Delete => {
            local
                .update(name, &mut |image| find(image, name).map(removal))
                .await?;
        }
    }
    Ok(Receipt::default())
}

/// A mirror that was never promoted takes its ACLs and quotas along. The next one would count them as local, and never revoke them.
fn removal(old: &Mirror) -> MirrorChange {
    let is_abandoned = old.promoted.is_empty() && old.state != MirrorState::Promoted;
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

async fn resume(local: &Local, name: &str) -> Result<()> {
    create::finish_reversal(local, name).await?;
    let mut decide = |image: &MetadataImage| {
        let change = edited(image, name, &|_, state| {
            state.stops.clear();
            if matches!(state.phase, Phase::Frozen(_)) {
                state.phase = Phase::Following;
            }
        });
        with_state(image, name, MirrorState::Running, change)
    };
    local.update(name, &mut decide).await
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
    let mut added = options.topics.clone();
    added.retain(|topic| !old.options.topics.contains(topic));
    if secret.is_some() || options.source != old.options.source || !added.is_empty() {
        create::check_named(&added, &sync.source.metadata(None).await?)?;
    }
    let mut decide = |image: &MetadataImage| {
        let old = find(image, name)?;
        let change = edited(image, name, &|_, state| {
            if options.allow_missed_deletes && !old.options.allow_missed_deletes {
                // A partition that has another reason stops again.
                state.stops.clear();
            }
        });
        Ok(MirrorChange {
            mirror: Some(altered(old)?),
            ..change
        })
    };
    local.update(name, &mut decide).await
}
