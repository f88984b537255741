//! Three nodes as real processes: they find each other, agree on what there is, and miss one that
//! dies.

mod absences;
mod balancing;
mod bootstrap;
mod controllers;
mod copies;
mod cordons;
mod damaged_metadata;
mod elections;
mod fetchers;
mod handover;
mod interruptions;
mod joining;
mod kept;
mod leaving;
mod loggers;
mod lost_metadata;
mod members;
mod moves;
mod recovery;
mod set_aside;
mod throttles;
mod zones;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::describe_cluster::DescribeClusterRequest;
use ottla::wire::messages::init_producer_id::InitProducerIdRequest;
use ottla::wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use serde_json::Value;

use crate::lab::{Lab, records, until};

/// A topic's first partition, as a node shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Shown {
    leader: i32,
    replicas: Vec<i32>,
}

impl Lab {
    /// The controller and the brokers that are not fenced, as a node sees them.
    fn cluster(&self, from: i32) -> (i32, Vec<i32>) {
        let request = DescribeClusterRequest {
            include_fenced_brokers: true,
            ..DescribeClusterRequest::default()
        };
        self.connect(from).call(2, &request, |response| {
            let live = response.brokers.iter().filter(|broker| !broker.is_fenced);
            let mut live: Vec<_> = live.map(|broker| broker.broker_id).collect();
            live.sort_unstable();
            (response.controller_id, live)
        })
    }

    /// Waits until every node that runs sees these brokers unfenced, and no others.
    pub(crate) fn until_live(&self, wanted: &[i32]) {
        for id in self.running() {
            until(&format!("node {id} sees {wanted:?} live"), || {
                self.cluster(id).1 == wanted
            });
        }
    }

    /// Creates a topic with one partition on all nodes.
    fn create(&self, through: i32, name: &str) -> ErrorCode {
        records::create(&mut self.connect(through), name, 1, 3)
    }

    /// Asks for a topic that is not there, so that it comes into being.
    fn create_by_asking(&self, through: i32, name: &str) -> ErrorCode {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(name.into()),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: true,
            ..MetadataRequest::default()
        };
        self.connect(through)
            .call(12, &request, |response| response.topics[0].error_code)
    }

    fn producer_id(&self, from: i32) -> i64 {
        let request = InitProducerIdRequest {
            transactional_id: None,
            ..InitProducerIdRequest::default()
        };
        self.connect(from).call(4, &request, |response| {
            assert_eq!(response.error_code, ErrorCode::None);
            response.producer_id
        })
    }

    /// A topic's first partition, as a node shows it; `None` if it does not know the topic.
    fn shown(&self, from: i32, name: &str) -> Option<Shown> {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(name.into()),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        self.connect(from).call(12, &request, |response| {
            let partition = response.topics[0].partitions.first()?;
            Some(Shown {
                leader: partition.leader_id,
                replicas: partition.replica_nodes.clone(),
            })
        })
    }

    /// The replicas of each partition of a topic, if all are in sync.
    fn whole(&self, topic: &str) -> Option<Vec<Vec<i64>>> {
        let text = self.run(&format!("topic describe {topic} --json"), "");
        let described: Value = serde_json::from_str(&text).unwrap();
        let partitions = described["topics"][0]["partitions"].as_array().unwrap();
        let ids = |list: &Value| -> Vec<i64> {
            let ids = list.as_array().unwrap().iter();
            ids.map(|id| id.as_i64().unwrap()).collect()
        };
        let is_whole = |one: &&Value| ids(&one["isr"]).len() == ids(&one["replicas"]).len();
        let whole: Vec<_> = partitions.iter().filter(is_whole).collect();
        let replicas = whole.iter().map(|one| ids(&one["replicas"]));
        (whole.len() == partitions.len()).then(|| replicas.collect())
    }
}
