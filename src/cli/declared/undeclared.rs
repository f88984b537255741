//! Counts the resources that `ottla diff` has not compared, because the files neither declare nor own
//! them.

use std::collections::BTreeMap;

use anyhow::Result;
use ottla_client::Topics;
use serde::Serialize;

use super::observe::{self, Cluster, is_unsupported};
use super::owned::{self, Section};
use super::state::{Declared, Id};
use crate::{acl, quota, user};

/// The count of each section. It is null if the user may not list that section.
#[derive(Debug, Serialize)]
pub(super) struct Undeclared(BTreeMap<&'static str, Option<usize>>);

impl Undeclared {
    pub(super) async fn count(cluster: &mut Cluster, files: &Declared) -> Self {
        let mut counts = BTreeMap::new();
        for section in Section::ALL {
            let count = match count_in(cluster, files, section).await {
                Err(error) if is_unsupported(&error) => Some(0),
                count => count.ok(),
            };
            counts.insert(section.name(), count);
        }
        Self(counts)
    }

    /// `None` if everything was compared.
    pub(super) fn note(&self) -> Option<String> {
        let mut parts = Vec::new();
        for (section, count) in &self.0 {
            match count {
                Some(0) => {}
                Some(count) => parts.push(format!("{section}: {count}")),
                None => parts.push(format!("{section}: unknown")),
            }
        }
        let parts = parts.join(", ");
        (!parts.is_empty()).then(|| {
            format!("undeclared resources were not compared ({parts}); list them under [owns] to compare them")
        })
    }
}

async fn count_in(cluster: &mut Cluster, files: &Declared, section: Section) -> Result<usize> {
    let client = &mut cluster.client;
    let mut ids: Vec<_> = match section {
        Section::Settings => {
            let keys = observe::keys_of_cluster_settings(client).await?;
            return Ok(keys.iter().filter(|it| !files.manages_setting(it)).count());
        }
        Section::Topics => {
            let topics = client.metadata(Topics::All).await?.topics.into_keys();
            topics
                .filter(|it| !owned::is_internal(it))
                .map(Id::Topic)
                .collect()
        }
        Section::Groups => {
            let names = observe::groups_with_settings(client).await?;
            names.into_iter().map(Id::Group).collect()
        }
        Section::Users => user::users(client)
            .await?
            .into_keys()
            .map(Id::User)
            .collect(),
        Section::Acls => acl::all(client).await?.into_iter().map(Id::Acl).collect(),
        Section::Quotas => {
            let limits = quota::all(client).await?.into_iter();
            limits.map(|(entity, ..)| Id::Quota(entity)).collect()
        }
        Section::Subjects => {
            let names: Vec<_> = serde_json::from_value(cluster.registry.get("/subjects").await?)?;
            names.into_iter().map(Id::Subject).collect()
        }
    };
    ids.dedup();
    Ok(ids.iter().filter(|id| !files.manages(id)).count())
}
