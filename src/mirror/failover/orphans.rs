//! Makes a restored copy writable if its mirror no longer exists. The steps are those of a forced
//! promotion.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::{Mirror, MirrorOptions, Phase, Promotion, SourceSecret};
use ottla_platform::collect::CollectTree as _;
use tokio::time::sleep;

use super::promote::verdicts;
use super::{aborts, freeze};
use crate::create::new_mirror;
use crate::local::Local;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_mirror::orphans";

/// Every attempt uses the same phase, so a new broker in charge continues the work of the last one.
const FROZEN: Phase = Phase::Frozen(1);
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The names of the deleted mirrors that still have read-only topics.
pub(crate) fn mirrors(image: &MetadataImage) -> BTreeSet<&str> {
    let restored = image
        .mirrors()
        .orphans()
        .filter(|(id, _)| image.topics().by_id(*id).is_some());
    restored.map(|(_, mirror)| mirror).collect_tree()
}

/// Runs until it is dropped.
pub(crate) async fn run(local: Local, mirror: Arc<str>) {
    let mut has_warned = false;
    loop {
        if let Err(error) = promote(&local, &mirror).await
            && !std::mem::replace(&mut has_warned, true)
        {
            tracing::warn!(
                target: LOG_TARGET,
                %mirror,
                "a restored copy is not writable yet: {error:#}"
            );
        }
        sleep(RETRY_AFTER).await;
    }
}

async fn promote(local: &Local, mirror: &str) -> Result<()> {
    local
        .edit_topics(mirror, &|_, state| {
            if state.promotion().is_none() {
                state.phase = FROZEN;
            }
        })
        .await?;
    let (_, endings) = freeze::settle(local, mirror, &FROZEN).await?;
    local
        .edit_topics(mirror, &|topic, state| {
            if let Some(ending) = endings
                .get(&**topic.name())
                .filter(|_| state.phase == FROZEN)
            {
                verdicts::promote(
                    state,
                    Promotion {
                        forced: true,
                        ..ending.clone()
                    },
                );
            }
        })
        .await?;
    aborts::finish(local, mirror, Duration::ZERO).await
}

/// Returns a paused placeholder mirror for the lanes of topics whose mirror was deleted.
pub(crate) fn without_source() -> Mirror {
    new_mirror(MirrorOptions::default(), SourceSecret::default(), true)
}
