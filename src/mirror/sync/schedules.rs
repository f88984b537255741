//! Keeps a mirrored schedule topic together with its target and its progress. Pure.
//!
//! The progress says which records the target has. A copy of one without the others would lose or
//! repeat deliveries after a promotion.

use anyhow::{Result, ensure};
use ottla_config::schedule;
use ottla_metadata::schedules::{GROUP, TARGET};
use ottla_metadata::{MetadataImage, TopicImage};

use super::settings::{Described, value};
use crate::selection::Selection;

/// The unpromoted schedule topics of a mirror, each with the name of its target.
fn followed<'i>(
    image: &'i MetadataImage,
    mirror: &'i str,
) -> impl Iterator<Item = (&'i str, &'i str)> {
    image.schedules().filter_map(move |topic| {
        let state = image.mirrors().topic(topic.id())?;
        let is_followed = state.mirror == mirror && state.promotion().is_none();
        let target = image.schedule_target(topic.id()).filter(|_| is_followed)?;
        Some((&**topic.name(), target))
    })
}

/// Replaces the settings of each schedule topic that must not be copied with the reason.
pub(crate) fn refuse_incomplete(
    described: &mut Described,
    selection: &Selection,
    copies_groups: bool,
) {
    for settings in described.values_mut() {
        let target = settings.as_deref().ok().and_then(|it| value(it, TARGET));
        let Some(target) = target.filter(|it| !it.is_empty()) else {
            continue;
        };
        if !selection.has_topic(target) {
            *settings = Err(format!(
                "a schedule is copied only with its target: add {target} with --topic, or leave the schedule out with --exclude"
            ));
        } else if !copies_groups {
            *settings = Err(format!(
                "a schedule is copied only with its progress, which --no-groups leaves out: use --group {GROUP} instead, or \
                 leave the schedule out with --exclude"
            ));
        }
    }
}

/// Replaces the settings of each schedule topic that does not fit this cluster's topics with the reason.
pub(crate) fn refuse_conflicts(described: &mut Described, image: &MetadataImage, mirror: &str) {
    let is_own = |topic: &TopicImage| image.mirrors().writer_of(topic.id()) == Some(mirror);
    for (name, settings) in described {
        let target = settings.as_deref().ok().and_then(|it| value(it, TARGET));
        let Some(target) = target.filter(|it| !it.is_empty()) else {
            continue;
        };
        let reason = match (image.topics().by_name(name), image.topics().by_name(target)) {
            (None, Some(local)) if !is_own(local) => format!(
                "a schedule is copied only with its target, and this cluster has another topic {target}: delete that, or leave \
                 the schedule out with --exclude"
            ),
            // A release without schedule topics has left their settings out.
            (Some(copy), _) if is_own(copy) && image.schedule_target(copy.id()).is_none() => {
                "the source's topic is a schedule, and this copy cannot become one: delete it, so that it is copied again".to_owned()
            }
            _ => continue,
        };
        *settings = Err(reason);
    }
}

/// The problem of a mirror that has schedule topics, if the source does not list their group.
pub(crate) fn missing_progress(image: &MetadataImage, mirror: &str) -> Option<String> {
    let (schedule, _) = followed(image, mirror).next()?;
    Some(format!(
        "the source does not show the progress of the schedule {schedule}: if this persists, grant the mirror's user Describe \
         on the group {GROUP}"
    ))
}

/// Checks that a planned promotion of the topics `chosen` separates no schedule topic from its target.
pub(crate) fn check_promoted_together(
    image: &MetadataImage,
    mirror: &str,
    chosen: &[String],
) -> Result<()> {
    let is_chosen = |topic: &str| chosen.iter().any(|it| it == topic);
    for (schedule, target) in followed(image, mirror) {
        let local = image.topics().by_name(target);
        let is_followed =
            local.is_some_and(|it| image.mirrors().writer_of(it.id()) == Some(mirror));
        ensure!(
            is_followed || local.is_none() || !is_chosen(schedule),
            "the schedule {schedule} would deliver to a topic {target} that does not follow the source, and lacks its last \
             deliveries: delete that topic so that it is copied again, or promote with --force"
        );
        ensure!(
            !is_followed || is_chosen(schedule) == is_chosen(target),
            "the schedule {schedule} and its target {target} are promoted together, or deliveries would be lost: name both"
        );
    }
    Ok(())
}

/// What is left to do for the schedule topics among `chosen` after their planned promotion, if that does
/// not stop the source.
pub(crate) fn planned_promotion_notes(
    image: &MetadataImage,
    mirror: &str,
    chosen: &[String],
) -> Vec<String> {
    let promoted = followed(image, mirror).filter(|(name, _)| chosen.iter().any(|it| it == name));
    let note = |(name, _): (&str, &str)| {
        let own = image
            .topics()
            .by_name(name)
            .and_then(|it| image.topic_overrides(it.id()));
        if own
            .and_then(schedule::settings)
            .is_some_and(|it| it.is_paused)
        {
            format!(
                "the schedule {name} is paused, as it is at the source: start it here with `ottla schedule resume`"
            )
        } else {
            format!(
                "the schedule {name} also delivers at the source, even the records that are cancelled here: pause it there, \
                 unless the source follows this cluster now"
            )
        }
    };
    promoted.map(note).collect()
}

/// What a forced promotion of the topics `chosen` means for their schedule topics. `is_confirmed` says
/// that the copy had all records on which the last stored progress depends.
pub(crate) fn forced_promotion_notes(
    image: &MetadataImage,
    mirror: &str,
    chosen: &[String],
    is_confirmed: bool,
) -> Vec<String> {
    let is_chosen = |topic: &str| chosen.iter().any(|it| it == topic);
    let affected =
        followed(image, mirror).filter(|(it, target)| is_chosen(it) || is_chosen(target));
    let note = |(schedule, target): (&str, &str)| {
        if is_confirmed && is_chosen(schedule) {
            format!(
                "the schedule {schedule} repeats its deliveries since the last sync, and delivers records whose cancellations \
                 were not copied; pause it at the source, if that still runs"
            )
        } else {
            format!(
                "the schedule {schedule} may count records as delivered that {target} lacks here: those that were due after \
                 the time of the last copied record with the header scheduled-from in their partition of {target}"
            )
        }
    };
    affected.map(note).collect()
}
