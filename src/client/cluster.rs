//! Who is in the cluster, fenced brokers among them.

use std::sync::Arc;

use ottla_wire::messages::describe_cluster::DescribeClusterRequest;

use super::error::ClientError;
use super::{Client, Link, Topics};

#[derive(Clone, Debug)]
pub struct Cluster {
    pub id: String,
    pub controller: Option<i32>,
    /// By id.
    pub brokers: Vec<Member>,
}

/// A registered broker.
#[derive(Clone, Debug)]
pub struct Member {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    pub is_fenced: bool,
}

impl Client {
    /// From now on, asks the other brokers of the last metadata before the bootstrap addresses,
    /// which may lead to a broker that is about to leave.
    pub fn avoid(&mut self, leaving: i32) {
        let others = self.brokers.iter().filter(|(id, _)| **id != leaving);
        let others = others.map(|(_, link)| Arc::clone(link));
        self.bootstrap.splice(..0, others);
    }

    /// Asks for the brokers unless some are known, so that [`Self::turn_to_next_broker`] has a
    /// choice.
    pub async fn learn_brokers(&mut self) -> Result<(), ClientError> {
        if self.brokers.is_empty() {
            self.first_metadata(Topics::NONE).await?;
        }
        Ok(())
    }

    /// From now on, asks the broker of the last request only after all other bootstrap addresses
    /// and all other brokers of the last metadata.
    pub fn turn_to_next_broker(&mut self) {
        let mut links = Vec::<Arc<Link>>::new();
        for link in self.bootstrap.iter().chain(self.brokers.values()) {
            if links.iter().all(|it| it.address() != link.address()) {
                links.push(Arc::clone(link));
            }
        }
        if !links.is_empty() {
            links.rotate_left(1);
        }
        self.bootstrap = links;
    }

    pub async fn cluster(&mut self) -> Result<Cluster, ClientError> {
        let request = DescribeClusterRequest {
            include_fenced_brokers: true,
            ..DescribeClusterRequest::default()
        };
        let answer = self.call_any(&request).await?;
        let cluster = answer.decode()?;
        answer.check(cluster.error_code)?;
        let brokers = cluster.brokers.iter().map(|broker| Member {
            id: broker.broker_id,
            host: broker.host.to_string(),
            port: broker.port,
            rack: broker.rack.as_ref().map(ToString::to_string),
            is_fenced: broker.is_fenced,
        });
        let mut brokers: Vec<_> = brokers.collect();
        brokers.sort_by_key(|broker| broker.id);
        Ok(Cluster {
            id: cluster.cluster_id.to_string(),
            controller: Some(cluster.controller_id).filter(|id| *id >= 0),
            brokers,
        })
    }
}

impl Member {
    /// What people call the state of a broker.
    pub fn state(&self) -> &'static str {
        if self.is_fenced { "fenced" } else { "live" }
    }
}
