//! Every problem code has an entry in the manual, and tests that raise and cure it.

use std::collections::BTreeSet;
use std::fs;

use ottla_telemetry::problems::Code;

use super::{assert_none, root, sources};

#[test]
fn the_manual_has_an_entry_for_each_problem_code_and_no_other() {
    let page = fs::read_to_string(root().join("docs/troubleshooting.md")).unwrap();
    let rows = page.lines().filter_map(|line| {
        let cells: Vec<_> = line.strip_prefix("| `")?.split(" | ").collect();
        (cells.len() == 4).then(|| (cells[0].trim_end_matches(['`', '*']), cells[1]))
    });
    let codes = Code::ALL.iter().map(|it| (it.name(), it.severity().name()));
    let (rows, codes): (BTreeSet<_>, BTreeSet<_>) = (rows.collect(), codes.collect());
    let differing: Vec<_> = rows
        .symmetric_difference(&codes)
        .map(|it| format!("{it:?}"))
        .collect();
    assert_none("docs/troubleshooting.md and the codes differ", &differing);
}

#[test]
fn a_test_raises_each_problem_code_and_then_sees_it_cured() {
    let files = sources(&["tests/whole"]).into_values();
    let code: String = files.map(|it| it.replace([' ', '\n'], "")).collect();
    let is_tested = |name: &str| {
        let (raised, cured) = (
            format!("until_problem(\"{name}\""),
            format!("until_cured(\"{name}\""),
        );
        let mut tests = code.split("#[test]");
        tests.any(|test| {
            test.split_once(&raised)
                .is_some_and(|(_, rest)| rest.contains(&cured))
        })
    };
    let names = Code::ALL.iter().map(|it| it.name().to_owned());
    let untested: Vec<_> = names.filter(|it| !is_tested(it)).collect();
    assert_none("no test calls until_problem and until_cured for", &untested);
}
