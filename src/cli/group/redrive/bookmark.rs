//! Remembers which dead letters were sent back, as the start offsets of a share group without
//! members.
//!
//! The offsets of a consumer group would expire, after which old letters would be sent again.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::share;
use ottla_client::{Client, told};
use ottla_platform::shell::{command_for, flag_with};

use crate::queries::logs::Place;

pub(super) struct Bookmark {
    name: String,
    /// The offset of the first unprocessed letter in each partition.
    offsets: BTreeMap<Place, i64>,
    /// How far retention or a trim had advanced each of those offsets when this run started.
    expired: BTreeMap<Place, i64>,
}

async fn stored(client: &mut Client, name: &str) -> Result<Bookmark> {
    let partitions = share::partitions(client, name).await;
    let partitions = partitions.with_context(|| {
        format!("cannot read the group {name}, which records the letters that were sent back")
    })?;
    let mut offsets = BTreeMap::new();
    let mut expired = BTreeMap::new();
    for (place, partition) in partitions {
        told(partition.error, None)?;
        expired.extend(partition.counts.expired.map(|count| (place.clone(), count)));
        offsets.extend(partition.start_offset.map(|offset| (place, offset)));
    }
    Ok(Bookmark {
        name: name.to_owned(),
        offsets,
        expired,
    })
}

impl Bookmark {
    pub(super) async fn load(client: &mut Client, group: &str) -> Result<Self> {
        stored(client, &share::bookmark_of(group)).await
    }

    /// How many offsets were deleted before any run had read them, in a partition that now begins
    /// at `start`.
    pub(super) fn missed(&self, place: &Place, start: i64) -> u64 {
        let of = |numbers: &BTreeMap<Place, i64>| numbers.get(place).copied().unwrap_or(0);
        let reached = of(&self.offsets).saturating_sub(of(&self.expired));
        u64::try_from(start.saturating_sub(reached)).unwrap_or(0)
    }

    /// Where to continue in a partition that ends at `end`.
    pub(super) fn position(&self, place: &Place, end: i64) -> Result<i64> {
        let offset = self.offsets.get(place).copied().unwrap_or(0);
        if offset > end {
            bail!(
                "{}-{} has lost letters: it ends at offset {end}, but an earlier run reached \
                 {offset}; to send all its letters again, run `{}`",
                place.0,
                place.1,
                self.how_to_move(place, 0)
            );
        }
        Ok(offset)
    }

    pub(super) async fn save(
        &mut self,
        client: &mut Client,
        place: &Place,
        offset: i64,
    ) -> Result<()> {
        let name = &self.name;
        if stored(client, name).await?.offsets.get(place) != self.offsets.get(place) {
            bail!(
                "another run or retention has moved the offsets of group {name}, so the latest \
                 records may be sent twice; run the command again when no other run is active"
            );
        }
        let failure = || {
            format!("cannot update the group {name}, which records the letters that were sent back")
        };
        let outcomes = share::alter(client, name, &[(place.clone(), offset)].into()).await;
        for code in outcomes.with_context(failure)?.into_values() {
            told(code, None).with_context(failure)?;
        }
        self.offsets.insert(place.clone(), offset);
        Ok(())
    }

    pub(super) fn how_to_move(&self, place: &Place, offset: i64) -> String {
        let (topic, index) = place;
        let place = flag_with("--topic", &format!("{topic}:{index}"));
        let flags = format!("--queue {place} --to-offset {offset} --execute");
        command_for("group reset-offsets", &self.name, &flags)
    }
}
