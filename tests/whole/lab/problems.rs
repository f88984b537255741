//! Waits for problems to appear in `ottla cluster health` and to leave it. `tests/tidy` requires
//! both waits for every code.

use std::time::Duration;

use serde_json::{Value, json};

use super::Lab;
use super::run::Done;
use super::wait::poll_with_pause;

/// Each look starts a process, and some problems take many seconds to appear.
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) trait Health {
    /// What `ottla cluster health --json` prints.
    fn health(&self) -> Value;

    /// Waits for a problem that affects a resource whose text starts with `affected`, and returns
    /// it.
    #[track_caller]
    fn until_problem(&self, code: &str, affected: &str) -> Value {
        let find = |health: &Value| {
            let is_meant = |it: &Value| it.as_str().unwrap().starts_with(affected);
            let affects = |it: &Value| it["affects"].as_array().unwrap().iter().any(is_meant);
            problems(health)
                .find(|it| it["code"] == code && affects(it))
                .cloned()
        };
        let problem = find(&self.until_health(|it| find(it).is_some())).unwrap();
        assert!(
            problem["since_ms"].as_i64() > Some(0) && problem["cure"] != "",
            "{problem}"
        );
        problem
    }

    /// Waits until every live node has answered without this problem.
    #[track_caller]
    fn until_cured(&self, code: &str) {
        let codes = [code, "cluster-unreachable", "broker-unreachable"];
        self.until_health(|health| {
            health["not_checked"] == json!([])
                && problems(health).all(|it| !codes.contains(&it["code"].as_str().unwrap()))
        });
    }

    #[track_caller]
    fn until_health(&self, is_it: impl Fn(&Value) -> bool) -> Value {
        poll_with_pause(PAUSE, || match self.health() {
            health if is_it(&health) => Ok(health),
            health => Err(format!("still {health}")),
        })
    }
}

impl Health for Lab {
    fn health(&self) -> Value {
        report(&self.try_run("cluster health --json", ""))
    }
}

impl<F: Fn() -> Value> Health for F {
    fn health(&self) -> Value {
        self()
    }
}

/// The JSON of `ottla cluster health`. Only errors may change its exit code.
pub(crate) fn report(done: &Done) -> Value {
    let health =
        serde_json::from_str(&done.stdout()).unwrap_or_else(|_| panic!("{}", done.stderr()));
    let has_error = problems(&health).any(|it| it["severity"] == "error");
    assert_eq!(done.code(), if has_error { 10 } else { 0 }, "{health}");
    health
}

fn problems(health: &Value) -> impl Iterator<Item = &Value> {
    health["problems"].as_array().unwrap().iter()
}
