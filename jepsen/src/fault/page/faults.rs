//! Draws each fault as a bar, from the step that caused it to the step that ended it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::history::Datum;

/// A fault or a state that lasted for some time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bar {
    /// The CSS class.
    pub(super) class: String,
    pub(super) what: String,
    pub(super) from: Duration,
    pub(super) to: Duration,
}

/// Identifies a bar by its lane and its kind of fault.
type Subject = (usize, &'static str);

/// One lane for the scenarios, one for each node, one for links, and one for problems if there are
/// any.
pub(super) fn lanes(
    nemesis_steps: &[(Duration, &'static str, Datum)],
    nodes: usize,
    end: Duration,
) -> Vec<(String, Vec<Bar>)> {
    let links = nodes + 1;
    let mut lanes: Vec<_> = vec![("scenario".to_owned(), Vec::new())];
    lanes.extend((1..=nodes).map(|node| (format!("node {node}"), Vec::new())));
    lanes.push(("links".to_owned(), Vec::new()));
    if nemesis_steps.iter().any(|(_, name, _)| *name == "problem") {
        lanes.push(("problems".to_owned(), Vec::new()));
    }
    let mut open: BTreeMap<Subject, Bar> = BTreeMap::new();
    let mut close = |open: &mut BTreeMap<Subject, Bar>, at, is_over: &dyn Fn(Subject) -> bool| {
        for (subject, mut bar) in std::mem::take(open) {
            if is_over(subject) {
                bar.to = at;
                if let Some((_, bars)) = lanes.get_mut(subject.0) {
                    bars.push(bar);
                }
            } else {
                open.insert(subject, bar);
            }
        }
    };
    for (at, name, what) in nemesis_steps {
        let ids = numbers(what);
        let class = match *name {
            "scenario" => {
                close(&mut open, *at, &|(lane, _)| lane == 0);
                "scenario"
            }
            "kill" | "cut-power" | "stop" => "down",
            "pause" => "paused",
            "cut" | "lose-packets" | "delay-packets" | "cut-clients" => "cut",
            "set-clock" => "clock",
            "problem" => {
                close(&mut open, *at, &|(lane, _)| lane > links);
                "gap"
            }
            "hang-syncs" | "fail-syncs" | "fill-disk" | "hang-at-file" | "leave-out-disk"
            | "unmount-disk" => "disk",
            "hold-isr-changes" | "lose-answers" | "repeat-calls" => "calls",
            "pass-calls" => {
                close(&mut open, *at, &|(_, class)| class == "calls");
                continue;
            }
            "start" => {
                close(&mut open, *at, &|(lane, class)| {
                    class == "down" && ids.contains(&lane)
                });
                continue;
            }
            "resume" => {
                close(&mut open, *at, &|(lane, class)| {
                    class == "paused" && ids.contains(&lane)
                });
                continue;
            }
            "return-disk" => {
                close(&mut open, *at, &|(lane, class)| {
                    class == "disk" && ids.contains(&lane)
                });
                continue;
            }
            "heal-links" => {
                close(&mut open, *at, &|(_, class)| class == "cut");
                continue;
            }
            "heal-disks" => {
                close(&mut open, *at, &|(_, class)| class == "disk");
                continue;
            }
            "mend" => {
                close(&mut open, *at, &|(lane, _)| (1..=links).contains(&lane));
                continue;
            }
            _ => continue,
        };
        let subjects = match *name {
            "scenario" => vec![0],
            "cut" | "lose-packets" | "delay-packets" => vec![links],
            "problem" => vec![links + 1],
            _ => ids,
        };
        for lane in subjects {
            let bar = open.entry((lane, class)).or_insert_with(|| Bar {
                class: class.to_owned(),
                what: String::new(),
                from: *at,
                to: end,
            });
            let text = words(name, what);
            if !bar.what.is_empty() {
                bar.what.push_str(", ");
            }
            bar.what.push_str(&text);
        }
    }
    close(&mut open, end, &|_| true);
    lanes
}

/// All numbers in a datum.
fn numbers(what: &Datum) -> Vec<usize> {
    match what {
        Datum::Int(number) => usize::try_from(*number).into_iter().collect(),
        Datum::Vector(all) => all.iter().flat_map(numbers).collect(),
        _ => Vec::new(),
    }
}

fn words(name: &str, what: &Datum) -> String {
    match what {
        Datum::Text(text) => text.clone(),
        Datum::Vector(ends) => match ends.as_slice() {
            [from @ Datum::Vector(_), to @ Datum::Vector(_)] => {
                format!("{name} {:?} to {:?}", numbers(from), numbers(to))
            }
            _ => name.to_owned(),
        },
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: i64) -> Datum {
        Datum::Vector(vec![Datum::Int(id)])
    }

    #[test]
    fn a_fault_lasts_until_it_is_mended() {
        let at = Duration::from_secs;
        let nemesis_steps = [
            (at(1), "scenario", Datum::Text("kill".to_owned())),
            (at(2), "kill", node(1)),
            (at(3), "pause", node(2)),
            (at(4), "start", node(1)),
            (at(5), "cut", Datum::Vector(vec![node(1), node(2)])),
            (at(6), "mend", Datum::Nil),
        ];
        let lanes = lanes(&nemesis_steps, 2, at(9));
        let spans: Vec<_> = lanes
            .iter()
            .flat_map(|(label, bars)| bars.iter().map(move |bar| (label.as_str(), bar)))
            .map(|(label, bar)| {
                (
                    label,
                    bar.what.as_str(),
                    bar.from.as_secs(),
                    bar.to.as_secs(),
                )
            })
            .collect();
        let wanted = [
            ("scenario", "kill", 1, 9),
            ("node 1", "kill", 2, 4),
            ("node 2", "pause", 3, 6),
            ("links", "cut [1] to [2]", 5, 6),
        ];
        assert_eq!(spans, wanted);
    }
}
