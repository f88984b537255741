//! Keeps the mirrors of a restored or recovered cluster from following their sources' deletions.

use crate::metadata::MetadataImage;
use crate::metadata::mirror::{Mirror, MirrorState};
use crate::metadata::record::Record;

/// The records that pause all running mirrors.
pub(super) fn pauses(image: &MetadataImage) -> Vec<Record> {
    let running = image
        .mirrors()
        .iter()
        .filter(|(_, it)| it.state == MirrorState::Running);
    let paused = |old: &Mirror| Mirror {
        state: MirrorState::Paused,
        ..old.clone()
    };
    running
        .map(|(name, it)| Record::of_mirror(name, &paused(it)))
        .collect()
}

/// Says what each mirror of the new cluster does at the start. `flag` is the command's way to pause it.
pub(super) fn warnings(image: &MetadataImage, flag: &str) -> impl Iterator<Item = String> {
    image
        .mirrors()
        .iter()
        .filter_map(move |(name, it)| match it.state {
            MirrorState::Running => Some(format!(
                "the mirror {name} connects to its source as soon as the cluster starts. It then \
                 deletes the records that the source has deleted. To prevent that, add {flag}."
            )),
            MirrorState::Paused => Some(format!(
                "the mirror {name} starts paused. After `ottla mirror resume {name}`, it copies \
                 the source's settings and deletes the records that the source has deleted."
            )),
            MirrorState::Promoted => None,
        })
}
