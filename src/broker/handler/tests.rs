//! Tests of the handlers, and their shared fixture: one broker with a simulated disk and a
//! controller whose quorum is in memory.

mod configs;
mod controller;
mod data;
mod describe;
mod directories;
mod groups;
mod metadata;
mod topics;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{NodeConfig, Sources};
use ottla_controller::command::{BrokerState, ChangeBroker};
use ottla_controller::{QuorumView, Settings, testing};
use ottla_metadata::{BrokerId, Publisher};
use ottla_raft::{LogIndex, Member, Metrics, NodeId, Peer, Term};
use ottla_replica::replicas::Outbound;
use ottla_replica::{ReplicaMap, Replicas, worker};
use ottla_security::Security;
use ottla_security::principal::ANONYMOUS;
use ottla_sim_disk::SimDisk;
use ottla_telemetry::problems::Problems;
use ottla_wire::error_code::ErrorCode;
use tokio::task::LocalSet;

use super::*;
use crate::control::admin::Admin;
use crate::control::controller_channel::{
    Carried, Carry, CarryClass, CarryError, ControllerChannel,
};
use crate::control::controller_service::ControllerService;
use crate::handler::cluster::api_versions;
use crate::handler::transaction::init_producer_id;
use crate::request::context::ConnectionContext;
use crate::threads::core::Core;
use crate::{Broker, apply};

const CLUSTER_ID: &str = "a-cluster-of-one";

/// A quorum with fixed metrics, in which node 1 is the leader.
#[derive(Debug)]
struct FixedQuorum;

impl QuorumView for FixedQuorum {
    fn metrics(&self) -> Metrics {
        let own = Member {
            directory: ottla_raft::DirectoryId([3; 16]),
            address: "[::1]:9093".to_owned(),
        };
        Metrics {
            node: NodeId(1),
            term: Term(4),
            leader: Some(NodeId(1)),
            log_end: LogIndex(10),
            high_watermark: LogIndex(9),
            applied: Some(LogIndex(8)),
            snapshot: None,
            purged: None,
            voters: BTreeMap::from([(NodeId(1), own)]),
            voter_sets: Vec::new(),
            observers: BTreeMap::new(),
            membership_at: None,
            replicas: BTreeMap::new(),
            is_disk_full: false,
        }
    }
}

/// A transport on which every call fails. Node 1 is its own controller, so it needs no network.
#[derive(Debug)]
struct FailingTransport;

impl Carry for FailingTransport {
    fn carry<'a>(&'a self, _: &'a Peer, _: CarryClass, _: &'a [u8], _: Duration) -> Carried<'a> {
        Box::pin(async { Err(CarryError::NotSent("there is no way".into())) })
    }
}

/// The test fixture: broker 1, registered in a single-node cluster, with a simulated disk.
pub(crate) struct TestNode {
    disk: SimDisk,
    pub(crate) broker: Arc<Broker>,
    core: Rc<Core>,
    fake: Rc<testing::Fake>,
}

pub(crate) fn with_test_node<F: Future<Output = ()>>(
    flags: &[(&str, &str)],
    test: impl FnOnce(TestNode) -> F,
) {
    let flags = flags
        .iter()
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
        .collect();
    let config = NodeConfig::load(&Sources {
        flags,
        ..Sources::default()
    })
    .unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    LocalSet::new().block_on(&runtime, async {
        let publisher = Publisher::default();
        let (controller, fake, _driver) = testing::spawn(publisher.clone(), Settings::new(&config));
        let map = Arc::new(ReplicaMap::default());
        let disk = SimDisk::new();
        let numbers = 0..config.storage.dirs.len();
        let dirs: Vec<_> = numbers
            .map(|number| data::start_log_dir(&disk, number, map.clone()))
            .collect();
        let mut registration = testing::registration(1);
        registration.directories = dirs.iter().map(|dir| dir.id()).collect();
        testing::join(&controller, registration).await;
        let quorum = Arc::new(FixedQuorum);
        let service = ControllerService::new(
            to_broker_id(1),
            (uuid::Uuid::from_u128(7), CLUSTER_ID.into()),
            controller.clone(),
            quorum.clone(),
            publisher.clone(),
        );
        let handle = tokio::runtime::Handle::current();
        let channel =
            ControllerChannel::new(service, quorum.clone(), Box::new(FailingTransport), handle);
        let admin = Admin::new(CLUSTER_ID.into(), controller, quorum, channel);
        for dir in dirs.clone() {
            tokio::task::spawn_local(data::run_log_dir_io_loop(dir));
        }
        let settings = (config.storage.clone(), config.replica.lag_max);
        let outbound = Outbound {
            clock: Arc::new(ottla_telemetry::clock::SystemClock),
            isr_proposals: ottla_replica::isr_change::queue().0,
            fetch_orders: ottla_replica::following::queue().0,
            work: worker::start().unwrap(),
            counters: Arc::default(),
        };
        let replicas = Replicas::new(to_broker_id(1), map, dirs, settings, outbound);
        let security = Security::start(&config, &publisher, &Problems::default()).unwrap();
        let broker = Arc::new(Broker::new(
            config,
            publisher.clone(),
            admin,
            Arc::new(replicas),
            security,
        ));
        broker.coordinators.start().unwrap();
        broker.transactions.start().unwrap();
        tokio::task::spawn_local(crate::transactions::send_markers(broker.clone()));
        tokio::task::spawn_local(apply::run(broker.clone(), publisher.subscribe()));
        test(TestNode {
            disk,
            broker,
            core: Core::start(),
            fake,
        })
        .await;
    });
}

fn to_broker_id(raw: i32) -> BrokerId {
    BrokerId::from_wire(raw).unwrap()
}

impl TestNode {
    fn context(&self, api: ApiKey, version: i16) -> Context {
        self.context_on_listener("PLAINTEXT", api, version)
    }

    fn context_on_listener(&self, listener: &str, api: ApiKey, version: i16) -> Context {
        Context {
            broker: self.broker.clone(),
            core: self.core.clone(),
            connection: Rc::new(ConnectionContext::new(
                listener.into(),
                ([127, 0, 0, 1], 4242).into(),
                ANONYMOUS.into(),
            )),
            api,
            version,
            correlation_id: 7,
            client_id: None,
            forward_error: None,
            holding: None,
        }
    }

    pub(crate) async fn create_topic(&self, name: &str, partitions: i32) {
        let mut command = ottla_controller::command::CreateTopics::with_defaults(name);
        command.topics[0].partitions = partitions;
        let created = self.broker.admin.controller.create_topics(command).await;
        created.unwrap()[0].as_ref().unwrap();
    }

    async fn set_local_broker_state(&self, to: BrokerState) {
        self.set_broker_state(1, to).await;
    }

    async fn set_broker_state(&self, broker: i32, to: BrokerState) {
        let broker = to_broker_id(broker);
        let image = self.broker.metadata.image();
        let epoch = image.brokers().find(broker).unwrap().epoch;
        let change = ChangeBroker { broker, epoch, to };
        self.broker
            .admin
            .controller
            .change_broker(change)
            .await
            .unwrap()
            .unwrap();
    }
}

/// Calls a handler and returns its response, after checking that the response can be encoded in the
/// request's version.
macro_rules! call_api {
    ($world:expr, $api:ident, $version:expr, $handle:path, $request:expr) => {{
        let cx = $world.context(ottla_wire::api::ApiKey::$api, $version);
        let response = $handle(&cx, $request).await;
        let reply = cx.respond(|writer| response.encode(writer, $version));
        assert!(
            matches!(reply, crate::reply::Reply::Ready(_)),
            "version {}",
            $version
        );
        response
    }};
}
use call_api;

#[test]
fn a_client_that_expects_another_node_must_rebootstrap() {
    use ottla_metadata::record::FEATURE_MAX;
    use ottla_wire::messages::api_versions::ApiVersionsRequest;
    with_test_node(&[], |world| async move {
        let request = |cluster_id: Option<&'static str>, node_id| ApiVersionsRequest {
            client_software_name: "test".into(),
            client_software_version: "1".into(),
            cluster_id: cluster_id.map(Into::into),
            node_id,
        };
        for (given, code) in [
            (request(None, -1), ErrorCode::None),
            (request(Some(CLUSTER_ID), 1), ErrorCode::None),
            (request(Some(CLUSTER_ID), 2), ErrorCode::RebootstrapRequired),
            (request(Some("another"), 1), ErrorCode::RebootstrapRequired),
        ] {
            let response = call_api!(world, ApiVersions, 5, api_versions::handle, given);
            assert_eq!(response.error_code, code);
            if code == ErrorCode::None {
                let level = response.finalized_features[0].max_version_level;
                assert_eq!(level, i16::try_from(FEATURE_MAX).unwrap());
                // The two client telemetry APIs are not advertised, because no client metrics
                // subscription exists.
                let of_kafka = ApiKey::ALL.iter().filter(|api| !api.is_own());
                assert_eq!(response.api_keys.len(), of_kafka.count() - 2);
            }
        }
    });
}

#[test]
fn producer_ids_are_unique_across_blocks() {
    use ottla_wire::messages::init_producer_id::InitProducerIdRequest;
    with_test_node(&[], |world| async move {
        let mut seen = std::collections::BTreeSet::new();
        for n in 0..2_500 {
            let version = i16::try_from(n % 6).unwrap();
            let request = InitProducerIdRequest {
                transactional_id: None,
                ..InitProducerIdRequest::default()
            };
            let response = call_api!(
                world,
                InitProducerId,
                version,
                init_producer_id::handle,
                request
            );
            assert_eq!(
                (response.error_code, response.producer_epoch),
                (ErrorCode::None, 0)
            );
            assert!(seen.insert(response.producer_id));
        }
        let transactional = |id: &'static str| InitProducerIdRequest {
            transactional_id: Some(id.into()),
            ..InitProducerIdRequest::default()
        };
        let named = |producer_id, producer_epoch| InitProducerIdRequest {
            transactional_id: None,
            producer_id,
            producer_epoch,
            ..InitProducerIdRequest::default()
        };
        for (request, code) in [
            (transactional(""), ErrorCode::InvalidRequest),
            (transactional("t"), ErrorCode::NotCoordinator),
            (named(7, -1), ErrorCode::InvalidRequest),
            (named(-1, 7), ErrorCode::InvalidRequest),
        ] {
            let response = call_api!(world, InitProducerId, 4, init_producer_id::handle, request);
            assert_eq!((response.error_code, response.producer_id), (code, -1));
        }
    });
}

/// KAFKA-18659 and KAFKA-19444: clients infer a broker's capabilities from the minimum API versions
/// that the broker advertises. The advertised minimums must therefore equal Kafka's, even for
/// versions that this broker refuses.
#[test]
fn advertised_minimum_api_versions_match_kafka() {
    use ottla_wire::messages::api_versions::ApiVersionsRequest;
    with_test_node(&[], |world| async move {
        let request = ApiVersionsRequest::default();
        let response = call_api!(world, ApiVersions, 0, api_versions::handle, request);
        let lowest = |api: ApiKey| {
            let mut rows = response.api_keys.iter();
            let row = rows.find(|row| row.api_key == api.code());
            row.map(|row| row.min_version)
        };
        for (api, version) in [
            (ApiKey::Produce, 0),
            (ApiKey::Fetch, 4),
            (ApiKey::ListOffsets, 1),
            (ApiKey::Metadata, 0),
            (ApiKey::FindCoordinator, 0),
            (ApiKey::ApiVersions, 0),
            (ApiKey::CreateTopics, 2),
            (ApiKey::DeleteTopics, 1),
            (ApiKey::InitProducerId, 0),
            (ApiKey::DescribeConfigs, 1),
            (ApiKey::CreatePartitions, 0),
        ] {
            assert_eq!(lowest(api), Some(version), "{api}");
        }
    });
}
