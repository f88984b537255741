//! Which records of a partition are finished (docs/formats/schedule-progress.md).
//!
//! Each step is true by itself, whichever leader has made it. An outdated progress can therefore
//! repeat records, but loses none.

use ottla_storage::Offset;
use ottla_storage::time::WallMillis;

const VERSION: &str = "1";
/// A clock that goes back leaves a further step. Dropping one only repeats records.
const STEPS_MAX: usize = 16;

/// Every record below `below` that is due by `due_by` has been delivered, replaced or skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) due_by: WallMillis,
    pub(crate) below: Offset,
}

impl Step {
    fn includes(self, other: Self) -> bool {
        other.due_by <= self.due_by && other.below <= self.below
    }
}

/// A committed offset and its metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The lowest offset that may still wait.
    pub offset: Offset,
    /// Whether the leader that has committed this may have delivered more since.
    pub(crate) is_open: bool,
    /// Ascending by offset, and therefore descending by time.
    steps: Vec<Step>,
}

/// The metadata of a committed offset are not a progress that this release knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stored progress is damaged, or a newer release has written it")]
pub struct UnreadableProgress;

impl Progress {
    /// Reads a committed offset.
    ///
    /// # Errors
    /// [`UnreadableProgress`].
    pub fn decode(offset: Offset, metadata: &str) -> Result<Self, UnreadableProgress> {
        let fields: Vec<_> = metadata.splitn(3, ';').collect();
        let (is_open, steps) = match fields[..] {
            [VERSION, "open", steps] => (true, steps),
            [VERSION, "closed", steps] => (false, steps),
            _ => return Err(UnreadableProgress),
        };
        let mut progress = Self {
            offset,
            is_open,
            steps: Vec::new(),
        };
        for text in steps.split_terminator(',') {
            progress.add(decode_step(text).ok_or(UnreadableProgress)?);
        }
        Ok(progress)
    }

    /// The metadata that are committed with the offset.
    pub fn metadata(&self) -> String {
        let state = if self.is_open { "open" } else { "closed" };
        let text = |step: &Step| format!("{}:{}", step.due_by.as_millis(), step.below.get());
        let steps: Vec<_> = self.steps.iter().map(text).collect();
        format!("{VERSION};{state};{}", steps.join(","))
    }

    /// The metadata of a progress for a copy of the log that ends at `end`. Metadata that this
    /// release cannot read stay as they are, and stop the leader that loads them.
    pub fn metadata_up_to(metadata: &str, end: Offset) -> String {
        let Ok(mut progress) = Self::decode(Offset::ZERO, metadata) else {
            return metadata.to_owned();
        };
        progress.clip(end);
        progress.metadata()
    }

    /// Forgets everything about the offsets from `end` on, because other records may have them now.
    pub(crate) fn clip(&mut self, end: Offset) {
        self.offset = self.offset.min(end);
        for step in std::mem::take(&mut self.steps) {
            self.add(Step {
                below: step.below.min(end),
                ..step
            });
        }
    }

    pub(crate) fn covers(&self, due: WallMillis, offset: Offset) -> bool {
        self.steps
            .iter()
            .any(|it| due <= it.due_by && offset < it.below)
    }

    pub(crate) fn add(&mut self, step: Step) {
        if step.below <= self.offset || self.steps.iter().any(|it| it.includes(step)) {
            return;
        }
        self.steps.retain(|it| !step.includes(*it));
        let position = self.steps.partition_point(|it| it.below < step.below);
        self.steps.insert(position, step);
        if self.steps.len() > STEPS_MAX {
            self.steps.remove(0);
        }
    }

    /// Notes that no record below `offset` waits.
    pub(crate) fn advance_to(&mut self, offset: Offset) {
        self.offset = offset;
        self.steps.retain(|it| it.below > offset);
    }
}

fn decode_step(text: &str) -> Option<Step> {
    let (due_by, below) = text.split_once(':')?;
    Some(Step {
        due_by: WallMillis::from_millis(due_by.parse().ok()?),
        below: Offset::from_wire(below.parse().ok()?)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(raw: i64) -> Offset {
        Offset::from_wire(raw).unwrap()
    }

    fn progress(start: i64, steps: &str) -> Progress {
        Progress::decode(offset(start), &format!("1;open;{steps}")).unwrap()
    }

    #[test]
    fn the_stored_form_reads_back() {
        for metadata in [
            "1;open;1799150400000:5210",
            "1;closed;",
            "1;closed;30:5,20:9",
        ] {
            assert_eq!(
                Progress::decode(offset(2), metadata).unwrap().metadata(),
                metadata
            );
        }
    }

    #[test]
    fn other_metadata_are_refused() {
        for metadata in [
            "",
            "2;open;",
            "1;ajar;",
            "1;open",
            "1;open;5",
            "1;open;5:-1",
            "1;open;5:6;7",
            "1;open;,",
        ] {
            assert_eq!(
                Progress::decode(offset(0), metadata),
                Err(UnreadableProgress),
                "{metadata}"
            );
        }
    }

    #[test]
    fn a_step_covers_the_records_below_its_offset_that_are_due_by_its_time() {
        let progress = progress(0, "30:5,20:9");
        for (due, at, is_covered) in [
            (30, 4, true),
            (31, 4, false),
            (30, 5, false),
            (20, 8, true),
            (20, 9, false),
        ] {
            let due = WallMillis::from_millis(due);
            assert_eq!(progress.covers(due, offset(at)), is_covered, "{due:?} {at}");
        }
    }

    #[test]
    fn only_the_steps_that_say_something_are_kept() {
        for (added, kept) in [
            ("10:5,20:9", "20:9"),
            ("20:9,10:5", "20:9"),
            ("20:9,30:5", "30:5,20:9"),
            ("20:9,20:9", "20:9"),
            ("50:3", ""),
        ] {
            assert_eq!(progress(3, added).metadata(), format!("1;open;{kept}"));
        }
    }

    #[test]
    fn a_clock_that_keeps_going_back_leaves_the_latest_sixteen_steps() {
        let steps: Vec<_> = (1..=40).map(|it| format!("{}:{it}", 100 - it)).collect();
        let kept = format!("1;open;{}", steps[24..].join(","));
        assert_eq!(progress(0, &steps.join(",")).metadata(), kept);
    }

    #[test]
    fn clipping_forgets_the_offsets_that_may_be_used_again() {
        for (end, start, steps) in [
            (12, 3, "30:5,20:9"),
            (7, 3, "30:5,20:7"),
            (4, 3, "30:4"),
            (2, 2, ""),
        ] {
            let mut clipped = progress(3, "30:5,20:9");
            clipped.clip(offset(end));
            assert_eq!(clipped, progress(start, steps), "{end}");
        }
    }
}
