//! Decides which variables the nodes of a local cluster inherit.
//!
//! The command often runs in an application's environment, whose `KAFKA_` variables are meant for its clients. Variables also
//! configure the nodes on purpose, so only those are left out with which no node would start.

use ottla_config::{NodeConfig, Sources};

/// Removes those variables from `sources`, and returns their names.
pub(super) fn remove_foreign(sources: &mut Sources) -> Vec<String> {
    if NodeConfig::load(sources).is_ok() {
        return Vec::new();
    }
    let mut trial = sources.clone();
    let is_setting =
        |(name, _): &mut (String, String)| name.starts_with("KAFKA_") || name.starts_with("OTTLA_");
    let mut foreign: Vec<_> = trial.env.extract_if(.., is_setting).collect();
    // A variable may work only beside one that comes after it.
    for _ in 0..2 {
        foreign.retain(|variable| {
            trial.env.push(variable.clone());
            NodeConfig::load(&trial).is_err() && trial.env.pop().is_some()
        });
    }
    if NodeConfig::load(&trial).is_err() {
        // The flags are wrong, which the node explains.
        return Vec::new();
    }
    *sources = trial;
    foreign.into_iter().map(|(name, _)| name).collect()
}
