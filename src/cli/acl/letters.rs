//! Warns of a change after which a queue's dead letters would be written without their jobs.

use std::collections::BTreeSet;

use anyhow::Result;
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::{access, say};
use ottla_client::Client;
use ottla_config::security::AuthorizerConfig;
use ottla_config::security::acl_groups::{CLAIM, ISSUERS};
use ottla_config::share::{COPIES_RECORDS, DEAD_LETTER_TOPIC};
use ottla_metadata::acl::Acl;
use ottla_metadata::image::AclsImage;
use ottla_platform::collect::CollectTree as _;
use ottla_security::authorizer::{Authorizer, LetterRoute};
use ottla_security::groups::{GroupRules, Holders};

use crate::group;

/// All that decides whether letters get their jobs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Letters {
    pub(crate) config: AuthorizerConfig,
    pub(crate) group_rules: GroupRules,
    pub(crate) acls: BTreeSet<Acl>,
    /// Those of the queues that want copies.
    pub(crate) routes: BTreeSet<LetterRoute>,
}

impl Letters {
    /// `None` if the cluster enforces no ACLs, or does not tell this user enough. Its health reports
    /// the problem in any case.
    pub(crate) async fn read(client: &mut Client) -> Option<Self> {
        let answer = client.call_any(&access::request()).await.ok()?;
        let (status, _) = access::read(&answer).ok()?.filter(|it| it.0.is_enforced)?;
        Some(Self {
            group_rules: status.group_rules,
            config: AuthorizerConfig {
                super_users: status.super_users.into_iter().collect_tree(),
                allows_without_acl: status.allows_without_acl,
            },
            acls: super::all(client).await.ok()?.into_iter().collect_tree(),
            routes: routes(client).await.ok()?,
        })
    }

    /// `has_value` says for each of the settings for groups whether it will have a value, or `None`
    /// if it does not change.
    pub(crate) fn change_group_settings(&mut self, has_value: impl Fn(&str) -> Option<bool>) {
        let holders = &mut self.group_rules.holders;
        *holders = Holders::of(
            has_value(CLAIM).unwrap_or(*holders != Holders::Nobody),
            has_value(ISSUERS).unwrap_or(*holders == Holders::Anybody),
        );
    }

    /// The routes that have an eavesdropper, each with its description.
    fn leaks(&self) -> Vec<(&LetterRoute, String)> {
        let mut acls = AclsImage::default();
        self.acls.iter().for_each(|acl| acls.insert(acl));
        let authorizer = Authorizer {
            config: &self.config,
            administrator: None,
            acls: &acls,
        };
        let leak = |route| {
            Some((
                route,
                authorizer.dead_letter_eavesdropper(route, self.group_rules)?,
            ))
        };
        self.routes.iter().filter_map(leak).collect()
    }

    /// One warning for each queue and topic that has an eavesdropper now, and had none `before`.
    pub(crate) fn warnings_since(&self, before: &Self) -> Vec<String> {
        let known: BTreeSet<_> = before.leaks().into_iter().map(|it| it.0).collect_tree();
        let new = self.leaks().into_iter().filter(|it| !known.contains(it.0));
        new.map(|(route, who)| {
            format!(
                "after this change, queue {} {}",
                route.group,
                route.consequence(&who)
            )
        })
        .collect()
    }
}

async fn routes(client: &mut Client) -> Result<BTreeSet<LetterRoute>> {
    let queues = group::list::queues(client).await?.entries;
    let mut routes = BTreeSet::new();
    if queues.is_empty() {
        return Ok(routes);
    }
    let copying = configs::readable(client, Kind::Group, &queues, &[COPIES_RECORDS]).await?;
    let copying = copying.values.into_iter().filter(|it| it.1 == "true");
    let copying: Vec<_> = copying.map(|(queue, _)| queue).collect();
    let topics = configs::readable(client, Kind::Group, &copying, &[DEAD_LETTER_TOPIC]).await?;
    for (queue, letters) in topics.values.into_iter().filter(|it| !it.1.is_empty()) {
        let partitions = ottla_cli_base::share::partitions(client, &queue).await?;
        routes.extend(partitions.into_keys().map(|(source, _)| LetterRoute {
            group: queue.clone(),
            source,
            letters: letters.clone(),
        }));
    }
    Ok(routes)
}

/// Whether a command adds ACLs or removes them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Add,
    Remove,
}

pub(super) async fn warn_of(client: &mut Client, change: Change, acls: &[Acl]) {
    let Some(mut with) = Letters::read(client).await else {
        return;
    };
    let mut without = with.clone();
    with.acls.extend(acls.iter().cloned());
    for acl in acls {
        without.acls.remove(acl);
    }
    let warnings = match change {
        Change::Add => with.warnings_since(&without),
        Change::Remove => without.warnings_since(&with),
    };
    for warning in warnings {
        say(&format!("warning: {warning}"));
    }
}
