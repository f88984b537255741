//! Reports a node's diagnostics, problems and recent history, as an ottla-specific
//! `DescribeConfigs` resource. Commands such as `ottla doctor` and `ottla cluster health` read this
//! resource.

mod fsync;
mod history;
mod placement;
mod problems;

use std::time::Duration;

use ottla_config::describe::ConfigEntry;
use ottla_telemetry::clock;
use ottla_telemetry::facts::{
    Disk, Exposure, HIDDEN_TOPICS, IDENTITY, Identity, IdleSetting, MACHINE, Machine, POSITIONS,
    RELEASE, STORAGE, Unresolved, open_descriptors,
};
use ottla_telemetry::history::RESOURCE_PREFIX;
use ottla_telemetry::problems::{OF_CONTROLLERS, OF_NODE};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_configs::DescribeConfigsResource;
use rustix::process::{Resource as Limit, getrlimit};
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::Broker;
use crate::handler::security::access_status::json_config_entry;
use crate::problems::settings;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;

/// The timeout of a DNS lookup. A host name that takes longer is reported as unresolved.
const DNS_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn facts_as_config_entries(
    cx: &Context,
    resource: &DescribeConfigsResource<'_>,
) -> Result<Vec<ConfigEntry>, ErrorCode> {
    let name = &*resource.resource_name;
    if name.starts_with(OF_NODE) || name == OF_CONTROLLERS {
        return problems::problems_as_config_entries(cx, resource).await;
    }
    if let Some(query) = name.strip_prefix(RESOURCE_PREFIX) {
        return history::history_as_config_entries(cx, query);
    }
    // Any user may list the brokers, so a denial is not worth a line in the log.
    let may_describe = || {
        let is_permitted = permits(cx, Operation::Describe, Resource::Cluster);
        is_permitted
            .then_some(())
            .ok_or(ErrorCode::ClusterAuthorizationFailed)
    };
    if name == RELEASE {
        may_describe()?;
        return Ok(vec![json_config_entry(name, &env!("CARGO_PKG_VERSION"))]);
    }
    if name == POSITIONS {
        may_describe()?;
        return Ok(vec![json_config_entry(
            name,
            &placement::positions(&cx.broker),
        )]);
    }
    if name == HIDDEN_TOPICS {
        may_describe()?;
        let image = cx.broker.metadata.image();
        let topics = image.topics().iter_by_name();
        let hidden =
            topics.filter(|it| !permits(cx, Operation::Describe, Resource::Topic(it.name())));
        return Ok(vec![json_config_entry(name, &hidden.count())]);
    }
    if name == STORAGE {
        may_describe()?;
        return Ok(vec![json_config_entry(
            name,
            &placement::storage(cx).await?,
        )]);
    }
    if !authorize(cx, Operation::DescribeConfigs, Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    match name {
        IDENTITY => {
            let node = cx.broker.id.get();
            let time_ms = clock::system().as_millis();
            Ok(vec![json_config_entry(name, &Identity { node, time_ms })])
        }
        MACHINE => Ok(vec![json_config_entry(name, &machine_facts(cx).await)]),
        _ => Err(ErrorCode::InvalidRequest),
    }
}

async fn machine_facts(cx: &Context) -> Machine {
    let (unresolved, disks) = tokio::join!(
        find_unresolvable_broker_hosts(&cx.broker),
        probe_disks(&cx.broker)
    );
    let image = cx.broker.metadata.image();
    let mut idle = settings::node_setting_problems(&cx.broker, &image);
    idle.extend(settings::cluster_setting_problems(
        &cx.broker,
        &image,
        |topic| permits(cx, Operation::DescribeConfigs, Resource::Topic(topic)),
    ));
    let idle = idle.into_iter().map(|it| IdleSetting {
        problem: it.message,
        cure: it.cure,
    });
    Machine {
        unresolved,
        disks,
        open_files: open_descriptors(),
        open_files_max: getrlimit(Limit::Nofile).current,
        certificates: cx.broker.security.certificates().collect(),
        idle_settings: idle.collect(),
        exposure: Some(exposure(&cx.broker)),
        is_standalone: Some(
            cx.broker.config.peers.len() <= 1 && cx.broker.config.membership.join.is_empty(),
        ),
    }
}

fn exposure(broker: &Broker) -> Exposure {
    let listeners = broker.config.reachable_listeners();
    let exposures = listeners.map(|(_, it)| {
        if it.authenticates() {
            Exposure::Authenticated
        } else {
            Exposure::Open
        }
    });
    exposures.max().unwrap_or(Exposure::Local)
}

/// Resolves the inter-broker host names of the other brokers, and returns the names that fail to
/// resolve.
async fn find_unresolvable_broker_hosts(broker: &Broker) -> Vec<Unresolved> {
    let image = broker.metadata.image();
    let mut lookups = JoinSet::new();
    for other in image.brokers().iter().filter(|one| one.id != broker.id) {
        let mut endpoints = other.endpoints.iter();
        let Some(endpoint) =
            endpoints.find(|one| one.listener == broker.config.inter_broker_listener)
        else {
            continue;
        };
        let broker = other.id.get();
        let host = endpoint.host.clone();
        lookups.spawn(async move {
            let found = timeout(DNS_TIMEOUT, lookup_host((host.clone(), 0))).await;
            (!matches!(found, Ok(Ok(_)))).then_some(Unresolved { broker, host })
        });
    }
    lookups.join_all().await.into_iter().flatten().collect()
}

async fn probe_disks(broker: &Broker) -> Vec<Disk> {
    let mut disks = Vec::new();
    for dir in broker.replicas.directories() {
        let timed = if broker.replicas.answers(dir) {
            fsync::measure_sync_time(dir.path()).await
        } else {
            Err("the directory has failed or does not respond".to_owned())
        };
        let path = std::path::absolute(dir.path()).unwrap_or_else(|_| dir.path().to_owned());
        disks.push(Disk {
            path: path.display().to_string(),
            fsync_ms: timed.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
        });
    }
    disks
}
