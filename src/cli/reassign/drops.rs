//! What a plan destroys: the copies that it does not replace, and tiered records that its brokers
//! cannot read. Pure.

use ottla_balance::Flaw;
use ottla_cli_base::consequences::{Consequence, Loss};
use ottla_cli_base::output::counted;
use ottla_telemetry::listing::listed;

use super::flaws;
use super::layout::Layout;
use super::plan_file::Target;

/// A plan that makes tiered records unreadable is refused, unless it `is_forced`.
pub(super) fn consequences(
    layout: &Layout,
    targets: &[Target],
    is_forced: bool,
) -> Vec<Consequence> {
    let mut all = Vec::from_iter(dropped_copies(layout, targets));
    if is_forced {
        all.extend(
            flaws::losses(layout, targets)
                .into_iter()
                .filter(|(flaw, _)| *flaw == Flaw::NoStore)
                .map(|(flaw, id)| {
                    let message = format!(
                        "an unknown number of records can be lost, because {}",
                        flaw.reason(id)
                    );
                    Loss::Records.of(None, message)
                }),
        );
    }
    all
}

fn dropped_copies(layout: &Layout, targets: &[Target]) -> Option<Consequence> {
    let mut count = 0;
    let mut names = Vec::new();
    let mut fewest = usize::MAX;
    for target in targets {
        let now = layout.partitions.get(&target.name());
        let before = now.map_or(0, |it| it.settled().len().min(it.replicas.len()));
        if before > target.replicas.len() {
            count += before - target.replicas.len();
            fewest = fewest.min(target.replicas.len());
            names.push(format!("{}-{}", target.topic, target.partition));
        }
    }
    (count > 0).then(|| {
        let message = format!(
            "this deletes {} without replacing them, and leaves as few as {} of {}",
            counted(count, "replica"),
            counted(fewest, "replica"),
            listed(&names)
        );
        Loss::Copies.of_exactly(count, message)
    })
}

#[cfg(test)]
mod tests {
    use super::super::layout::Located;
    use super::super::moves::Ongoing;
    use super::*;

    #[test]
    fn only_a_copy_that_is_not_replaced_counts() {
        for (origin, replicas, target, expected) in [
            (&[1, 2, 3][..], &[1, 2, 3][..], &[1][..], Some(2)),
            (&[1, 2, 3], &[1, 2, 3], &[4, 5], Some(1)),
            (&[1, 2, 3], &[1, 2, 3], &[4, 5, 6], None),
            (&[1], &[1], &[1, 2], None),
            // The move is under way, or is being undone.
            (&[1, 2, 3], &[4], &[4], None),
            (&[1], &[1, 2, 3], &[1], None),
        ] {
            let now = Located {
                replicas: replicas.to_vec(),
                ongoing: (origin != replicas).then(|| Ongoing::between(origin, replicas)),
                ..Located::default()
            };
            let layout = Layout {
                partitions: [(("t".to_owned(), 0), now)].into(),
                ..Layout::default()
            };
            let target = Target::new("t".to_owned(), 0, target.to_vec());
            let found = dropped_copies(&layout, &[target]);
            assert_eq!(
                found.and_then(|it| it.count),
                expected,
                "{origin:?} {replicas:?}"
            );
        }
    }
}
