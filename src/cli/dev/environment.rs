//! Decides which environment variables the nodes of a local cluster inherit.
//!
//! The command often runs in an application's environment, whose `KAFKA_` variables are meant for
//! its clients. Users also set variables to configure the nodes, so only those that would break the
//! cluster are removed.

use ottla_config::{NodeConfig, Origin, Sources};

/// Removes the variables that would break the cluster from `sources`, and returns their names.
pub(super) fn remove_foreign(sources: &mut Sources, has_free_ports: bool) -> Vec<String> {
    // With free ports, a fixed port from the environment would send the clients to another cluster.
    let misleads = |config: &NodeConfig| {
        let advertised = config.values.find("advertised.listeners");
        has_free_ports
            && advertised.is_some_and(|it| matches!(it.origin, Origin::Env(_)))
            && config.advertised.iter().any(|it| it.port > 0)
    };
    let works = |sources: &Sources| NodeConfig::load(sources).is_ok_and(|it| !misleads(&it));
    if works(sources) {
        return Vec::new();
    }
    let mut trial = sources.clone();
    let is_setting =
        |(name, _): &mut (String, String)| name.starts_with("KAFKA_") || name.starts_with("OTTLA_");
    let mut foreign: Vec<_> = trial.env.extract_if(.., is_setting).collect();
    // Make two passes, because a variable may be valid only together with a later one.
    for _ in 0..2 {
        foreign.retain(|variable| {
            trial.env.push(variable.clone());
            !works(&trial) && trial.env.pop().is_some()
        });
    }
    if !works(&trial) {
        // The flags themselves are invalid. The node will report the reason.
        return Vec::new();
    }
    *sources = trial;
    foreign.into_iter().map(|(name, _)| name).collect()
}
