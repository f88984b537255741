//! Every problem code has a test that raises and cures it. `tests/whole/reference` checks its entry
//! in the manual.

use ottla_telemetry::problems::Code;

use super::{assert_none, sources};

#[test]
fn a_test_raises_each_problem_code_and_then_sees_it_cured() {
    let files = sources(&["tests/whole"]).into_values();
    let code: String = files.map(|it| it.replace([' ', '\n'], "")).collect();
    let is_tested = |name: &str| {
        let raised = format!("until_problem(\"{name}\"");
        let cured = format!("until_cured(\"{name}\"");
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
