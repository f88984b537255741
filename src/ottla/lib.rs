//! ottla is a log store that speaks the Apache Kafka protocol. It is one binary and needs no JVM and no formatting step.
//!
//! This crate builds a [`node`] out of ottla's other crates, and [`cli::run`] is the binary's entry point. ARCHITECTURE.md
//! describes each crate. [`testing`] runs a cluster inside your own tests. The other public items exist for ottla's own parts and tests.

mod checkup;
pub mod cli;
pub mod console;
pub mod http;
pub mod monitor;
pub mod node;
mod offline;
pub mod testing;

pub use ottla_balance as balance;
pub use ottla_config::{self as config, pattern};
pub use ottla_controller as controller;
pub use ottla_coordinator as coordinator;
pub use ottla_metadata as metadata;
pub use ottla_net as net;
pub use ottla_replica::throttle;
pub use ottla_security as security;
pub use ottla_telemetry::{self as telemetry, clock};
pub use ottla_wire as wire;

// The crates below also export items that only ottla's other crates need. These lists leave them out.

/// The broker, which serves the Kafka requests of clients and of other nodes.
pub mod broker {
    pub use ottla_broker::{
        Broker, ToErrorCode, activity, admin, alter_partition, apply, assign_replicas, authorize,
        backlog, client_metrics, compaction_floor, contact, context, controller_channel,
        controller_service, core, directory_throttle, dispatch, fetch_session, handler,
        kept_topics, lifecycle, members, metrics, mirrors, pauses, peers, purgatory, quota,
        registry, relay, remote, repair, reply, scrub, transactions, unclean_recovery, vouch,
    };
}

/// Fetches records from the partitions' leaders for this broker's follower replicas.
pub mod fetcher {
    pub use ottla_fetcher::{
        Accepted, Ask, Fetchers, Limit, Partitions, Pipeline, Position, Purpose, Step, Window, said,
    };
}

/// Connects a node to the metadata quorum.
pub mod quorum {
    pub use ottla_quorum::{
        BrokerConnection, BrokerDoor, CallAnswer, Carriers, ClusterIdentity, QuorumConfig,
        QuorumError, QuorumLog, QuorumMember, ServeBrokers, WhoLeaves, node_id, peer_of,
    };
}

/// The replicas of partitions on this broker.
pub mod replica {
    pub use ottla_replica::{
        Chore, OPEN_PAUSE, PartitionChange, Producers, Replica, ReplicaKey, ReplicaMap, Replicas,
        Watching, batch_policy, combining, directory_moves, following, isr_change, mirrored, news,
        placement, repair, replicas, request, stats, throttle, tiered, view, worker,
    };
}

/// The version of the package and, in a release build, the commit.
pub const VERSION: &str = env!("VERSION_AND_COMMIT");
