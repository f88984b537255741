//! The node's access control: applies the authorizer to the latest metadata, and remembers who was
//! denied what.
//!
//! - A1: with an authorizer, nothing is done for a principal that its rules deny.
//! - Releases before feature level 4 took `authorizer.class.name` and ignored it. In such a cluster
//!   denials are only noted until `ottla cluster upgrade`. A new cluster has no level until its
//!   first nodes have all registered, and enforces meanwhile.

mod denials;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_config::agreement::Start;
use ottla_config::security::{AuthorizerConfig, acl_groups};
use ottla_config::{NodeConfig, SecurityConfig};
use ottla_metadata::acl::Operation;
use ottla_metadata::feature::Feature;
use ottla_metadata::{ImageVersion, MetadataImage, Publisher};
use ottla_platform::sync::Mutex;
use ottla_telemetry::clock;
use serde::{Deserialize, Serialize};

use super::authorizer::{Authorizer, Caller, LetterRoute, Resource, Verdict};
use super::groups::{self, GroupRules};
use super::{principal, shortened};
use denials::{Denials, LogAction};

/// The resource type under which `DescribeConfigs` tells [`Access::status`]. Kafka has no such
/// number.
pub const STATUS_RESOURCE: i8 = 111;
/// The name of its entry whose value is an [`AccessStatus`] in JSON.
pub const STATUS_ENTRY: &str = "status";
/// The name of the entry whose value is the principal and the address of the caller, as a pair in
/// JSON.
pub const CALLER_ENTRY: &str = "caller";
/// The name of each entry whose value is one of the caller's groups, as a string in JSON.
pub const CALLER_GROUP_ENTRY: &str = "caller-group";
/// The name of each entry whose value is a [`Denial`].
pub const DENIAL_ENTRY: &str = "denial";

/// Something that the rules did not allow.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Denial {
    pub principal: String,
    pub address: IpAddr,
    pub operation: String,
    /// As `Topic:orders`.
    pub resource: String,
}

/// What a node tells `ottla acl check` and `ottla cluster upgrade` about its access control.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the fields of a JSON object")]
pub struct AccessStatus {
    pub has_authorizer: bool,
    pub is_enforced: bool,
    /// Those of `super.users`, and the first administrator.
    pub super_users: Vec<String>,
    pub allows_without_acl: bool,
    /// Whether there were more denials than the node remembers.
    pub has_more_denials: bool,
    /// Whether `ClusterAction` is reserved for those who prove the cluster secret. Older releases
    /// do not report it.
    #[serde(default)]
    pub knows_nodes: Option<bool>,
    /// Whether the cluster's settings name a claim with groups, and an issuer whose groups count.
    #[serde(default)]
    pub has_groups: bool,
    /// Release 0.1.7 does not report them.
    #[serde(default)]
    pub group_rules: GroupRules,
}

/// The answers of [`Access::dead_letter_eavesdropper`] by one version of the metadata.
#[derive(Debug, Default)]
struct Eavesdroppers {
    version: Option<ImageVersion>,
    by_route: BTreeMap<LetterRoute, Option<String>>,
}

/// One for each node.
#[derive(Debug)]
pub struct Access {
    config: Option<AuthorizerConfig>,
    /// The node's configuration, if it says nothing about an authorizer.
    without_authorizer: Option<Box<NodeConfig>>,
    /// Nodes prove the cluster's secret, so nobody else is a follower.
    knows_nodes: bool,
    has_provider: bool,
    metadata: Publisher,
    denials: Mutex<Denials>,
    eavesdroppers: Mutex<Eavesdroppers>,
    is_loaded: AtomicBool,
}

impl Access {
    pub(crate) fn new(config: &SecurityConfig, metadata: Publisher) -> Self {
        Self {
            config: config.authorizer.clone(),
            without_authorizer: None,
            knows_nodes: config.secret_file.is_some() && !config.allows_unauthenticated_nodes,
            has_provider: config.provider.is_some(),
            metadata,
            denials: Mutex::default(),
            eavesdroppers: Mutex::default(),
            is_loaded: AtomicBool::new(false),
        }
    }

    /// Like [`Self::new`], for the requests that `node` serves.
    pub(crate) fn of_node(node: &NodeConfig, metadata: Publisher) -> Self {
        let omits_authorizer = node.security.omits_authorizer;
        Self {
            without_authorizer: omits_authorizer.then(|| Box::new(node.clone())),
            ..Self::new(&node.security, metadata)
        }
    }

    pub const fn has_authorizer(&self) -> bool {
        self.config.is_some()
    }

    /// Whether every other node proves the shared secret.
    pub const fn knows_nodes(&self) -> bool {
        self.knows_nodes
    }

    pub(super) fn loaded(&self) {
        self.is_loaded.store(true, Ordering::Release);
    }

    /// Whether the caller has to wait until the node has caught up with the cluster's ACLs. Until
    /// then only super users are served, as in Kafka. Client listeners open later, so this concerns
    /// only HTTP and the quorum's listener. A node that will exit for the lack of an authorizer
    /// serves nobody.
    pub fn is_too_early_for(&self, principal: &str) -> bool {
        if self.is_loaded.load(Ordering::Acquire) {
            return false;
        }
        let image = self.metadata.load();
        if let Some(config) = &self.without_authorizer {
            let start = Start {
                config,
                image: &image,
                has_new_disk: false,
            };
            return start.check_authorizer().is_err();
        }
        self.config.as_ref().is_some_and(|config| {
            let administrator = image.users().administrator();
            !config.super_users.contains(principal)
                && administrator.is_none_or(|name| principal::user_name(principal) != Some(name))
        })
    }

    /// Whether the caller may; a denial is logged.
    pub fn authorize(
        &self,
        caller: Caller<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.decide(caller, operation, resource, |verdict, is_enforced| {
            self.note(caller, operation, resource, verdict, is_enforced);
        })
    }

    /// The same without a log line, for what only filters a listing or has an alternative.
    pub fn permits(
        &self,
        caller: Caller<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.decide(caller, operation, resource, |_, _| {})
    }

    /// Whether the caller is a super user, or an ACL lets it describe the cluster. The absence of
    /// rules is not enough.
    pub(super) fn is_operator(&self, caller: Caller<'_>) -> bool {
        self.config.as_ref().is_some_and(|config| {
            let image = self.metadata.load();
            let verdict =
                authorizer(config, &image).judge(caller, Operation::Describe, Resource::Cluster);
            verdict.is_allowed() && !matches!(verdict, Verdict::Unprotected)
        })
    }

    /// See [`Authorizer::may_write_any_topic`].
    pub fn may_write_any_topic(&self, caller: Caller<'_>) -> bool {
        self.config.as_ref().is_none_or(|config| {
            let image = self.metadata.load();
            !is_enforced(&image) || authorizer(config, &image).may_write_any_topic(caller)
        })
    }

    /// See [`Authorizer::dead_letter_eavesdropper`].
    pub fn dead_letter_eavesdropper(&self, route: &LetterRoute) -> Option<String> {
        let image = self.metadata.load();
        let config = self.config.as_ref().filter(|_| is_enforced(&image))?;
        let version = Some(image.version());
        let known = self.eavesdroppers.lock();
        if let Some(found) = known
            .by_route
            .get(route)
            .filter(|_| known.version == version)
        {
            return found.clone();
        }
        drop(known);
        let found =
            authorizer(config, &image).dead_letter_eavesdropper(route, GroupRules::of(&image));
        let mut known = self.eavesdroppers.lock();
        if known.version != version {
            known.version = version;
            known.by_route.clear();
        }
        known.by_route.insert(route.clone(), found.clone());
        found
    }

    fn decide(
        &self,
        caller: Caller<'_>,
        operation: Operation,
        resource: Resource<'_>,
        denied: impl FnOnce(Verdict<'_>, bool),
    ) -> bool {
        if self.knows_nodes && operation == Operation::ClusterAction {
            return principal::is_node(caller.principal);
        }
        let Some(config) = &self.config else {
            return true;
        };
        let image = self.metadata.load();
        let verdict = authorizer(config, &image).judge(caller, operation, resource);
        if verdict.is_allowed() {
            return true;
        }
        let is_enforced = is_enforced(&image);
        denied(verdict, is_enforced);
        !is_enforced
    }

    fn note(
        &self,
        caller: Caller<'_>,
        operation: Operation,
        resource: Resource<'_>,
        verdict: Verdict<'_>,
        is_enforced: bool,
    ) {
        let denial = Denial {
            principal: shortened(caller.principal).to_owned(),
            address: caller.address,
            operation: operation.to_string(),
            resource: shortened(&resource.to_string()).to_owned(),
        };
        let mut denials = self.denials.lock();
        let action = denials.note(&denial, clock::mono(), is_enforced);
        drop(denials);
        let Denial {
            principal,
            address,
            resource,
            ..
        } = denial;
        let note = groups::why_unknown(caller.groups);
        let groups = Some(groups::names(caller.groups)).filter(|it| !it.is_empty());
        let groups = groups.map(tracing::field::debug);
        match action {
            LogAction::Nothing => {}
            LogAction::Denial if is_enforced => {
                tracing::info!(?principal, %address, %operation, ?resource, groups, note, "denied: {verdict}");
            }
            LogAction::Denial => {
                tracing::info!(?principal, %address, %operation, ?resource, "this request will be denied after `ottla cluster upgrade`");
            }
            LogAction::Omission => {
                tracing::warn!(?principal, %address, %operation, ?resource, "too many different \
                    denials: this one and others of the next minute are not logged");
            }
        }
    }

    /// The rules, and the denials that are remembered.
    pub fn status(&self) -> (AccessStatus, Vec<Denial>) {
        let Some(config) = &self.config else {
            let status = AccessStatus {
                knows_nodes: Some(self.knows_nodes),
                ..AccessStatus::default()
            };
            return (status, Vec::new());
        };
        let image = self.metadata.load();
        let administrator = image.users().administrator();
        let administrator = administrator.map(|name| principal::of_user(name).to_string());
        let denials = self.denials.lock();
        let status = AccessStatus {
            has_authorizer: true,
            is_enforced: is_enforced(&image),
            super_users: config
                .super_users
                .iter()
                .cloned()
                .chain(administrator)
                .collect(),
            allows_without_acl: config.allows_without_acl,
            has_more_denials: denials.has_overflowed(),
            knows_nodes: Some(self.knows_nodes),
            has_groups: acl_groups::value(&image, acl_groups::CLAIM).is_some()
                && (self.has_provider || acl_groups::value(&image, acl_groups::ISSUERS).is_some()),
            group_rules: GroupRules::of(&image),
        };
        (status, denials.remembered().cloned().collect())
    }
}

fn authorizer<'a>(config: &'a AuthorizerConfig, image: &'a MetadataImage) -> Authorizer<'a> {
    Authorizer {
        config,
        administrator: image.users().administrator(),
        acls: image.acls(),
    }
}

/// Whether the cluster's level lets an authorizer deny.
pub fn is_enforced(image: &MetadataImage) -> bool {
    !image.needs_upgrade_for(Feature::Security)
}

/// The reason why a node does not ask for `user` as the first administrator, if there is one.
///
/// Beside other users, it asks only while anonymous clients may do everything, as in the first step
/// of securing a cluster. Otherwise an upgrade or the deletion of a user could turn a forgotten
/// password into that of a super user.
pub fn obstacle_to_administrator(
    user: &str,
    authorizer: Option<&AuthorizerConfig>,
    image: &MetadataImage,
) -> Option<&'static str> {
    let is_open = authorizer.is_some_and(|it| {
        it.super_users
            .iter()
            .any(|name| name == principal::ANONYMOUS)
    });
    let is_managed = !is_open && !image.users().is_empty();
    image.obstacle_to_administrator(user).or_else(|| {
        is_managed.then_some(
            "the cluster already has users, and super.users does not include User:ANONYMOUS",
        )
    })
}
