//! Finds cycles of dependencies, and reports each under the weakest class that explains it.
//!
//! Each class adds dependencies to the earlier ones, so a component that a weaker class has
//! reported is not reported again. One cycle represents its whole component. The public checker's
//! coarse duplicates (`PL-1-cycle-exists` and the like) add no information and are left out.

use super::anomaly::{Anomaly, Class, Dependency, Evidence, Step};
use super::facts::Facts;
use super::graph::{Graph, Node, position};
use super::scc::{self, View};
use crate::log::anomaly::Dependency::{Process, Realtime, Wr, Ww};

/// The classes from the weakest: a cycle of fewer kinds of dependency breaks a weaker promise.
const CLASSES: [(Class, &[Dependency]); 6] = [
    (Class::G0, &[Ww]),
    (Class::G1c, &[Ww, Wr]),
    (Class::G0Process, &[Ww, Process]),
    (Class::G1cProcess, &[Ww, Wr, Process]),
    (Class::G0Realtime, &[Ww, Realtime]),
    (Class::G1cRealtime, &[Ww, Wr, Realtime]),
];

/// Finds the cycles of all classes.
pub(super) fn find(facts: &Facts<'_>) -> Vec<Anomaly> {
    let graph = Graph::build(facts);
    let everything = View {
        graph: &graph,
        dependencies: &[Ww, Wr, Process, Realtime],
        within: None,
    };
    let components = scc::components(everything);
    let mut found = Vec::new();
    // In the usual case there is no cycle, and one pass has shown that.
    if components.is_empty() {
        return found;
    }
    let mut within = vec![None; graph.node_count()];
    for (number, component) in components.iter().enumerate() {
        mark(&mut within, component, number);
    }
    let mut named = vec![None; graph.node_count()];
    for (class, dependencies) in CLASSES {
        let view = View {
            graph: &graph,
            dependencies,
            within: Some(&within),
        };
        for component in scc::components(view) {
            if component
                .iter()
                .all(|node| named[position(*node)].is_none())
            {
                mark(&mut named, &component, 0);
                found.push(anomaly(facts, class, view, &component));
            }
        }
    }
    found
}

/// Finds the cycles that consist only of reads. Interleaved writes may form cycles, but reads of
/// committed data cannot.
pub(crate) fn of_reads(facts: &Facts<'_>) -> Vec<Anomaly> {
    let graph = Graph::build(facts);
    let view = View {
        graph: &graph,
        dependencies: &[Wr],
        within: None,
    };
    let components = scc::components(view);
    let name = |component: &Vec<Node>| anomaly(facts, Class::G1cWr, view, component);
    components.iter().map(name).collect()
}

fn mark(marks: &mut [Option<usize>], component: &[Node], mark: usize) {
    for node in component {
        marks[position(*node)] = Some(mark);
    }
}

fn anomaly(facts: &Facts<'_>, class: Class, view: View<'_>, component: &[Node]) -> Anomaly {
    let steps = scc::short_cycle(view, component);
    let cycle = steps.into_iter().filter_map(|(node, before_next)| {
        let attempt = view.graph.operation(node)?;
        Some(Step {
            operation: facts.attempts[attempt].index(),
            before_next,
        })
    });
    let cycle = cycle.collect();
    Anomaly::new(class, Evidence::Cycle { cycle })
}
