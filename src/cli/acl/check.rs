//! `ottla acl check`: evaluates the nodes' own authorization rules, using the cluster's ACLs and
//! the settings of the contacted node.

use std::io::{self, Write};
use std::net::IpAddr;

use anyhow::Result;
use ottla_cli_base::output::{Report, print, printable};
use ottla_cli_base::{Reporting, access, say};
use ottla_metadata::acl::{Acl, Operation, ResourceType, WILDCARD};
use ottla_metadata::image::AclsImage;
use ottla_metadata::schemas::topic_of_subject;
use ottla_security::access::AccessStatus;
use ottla_security::authorizer::{Resource, Verdict};
use ottla_security::groups::Groups;
use ottla_security::principal::{EVERYBODY, GROUP, group_name, is_node};
use serde::Serialize;

use super::dormant::{self, GroupSupport};
use super::{Row, Rules, words};

/// The operation is denied. The command has already printed the verdict.
#[derive(Debug, thiserror::Error)]
#[error("denied")]
pub(crate) struct Denied;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The user to check: NAME, User:NAME, or Group:NAME for a member without other rights
    #[arg(value_name = "USER", value_parser = words::principal)]
    principal: String,
    /// The operation: read, write, create, delete, alter, describe, describe-configs,
    /// alter-configs, ...
    #[arg(value_parser = operation)]
    operation: Operation,
    /// The resource: topic:NAME, group:NAME, transactional-id:NAME, subject:NAME or cluster
    #[arg(value_parser = target)]
    resource: Target,
    /// A group of the user (repeatable)
    #[arg(long, value_name = "NAME", value_parser = words::group)]
    member_of: Vec<String>,
    /// The client's address [default: 0.0.0.0]
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,
    #[command(flatten)]
    reporting: Reporting,
}

/// A [`Resource`] that owns its name.
#[derive(Clone, Debug)]
enum Target {
    Cluster,
    Topic(String),
    Group(String),
    TransactionalId(String),
}

impl Target {
    fn resource(&self) -> Resource<'_> {
        match self {
            Self::Cluster => Resource::Cluster,
            Self::Topic(name) => Resource::Topic(name),
            Self::Group(name) => Resource::Group(name),
            Self::TransactionalId(name) => Resource::TransactionalId(name),
        }
    }
}

fn target(text: &str) -> Result<Target, &'static str> {
    let (word, name) = text.split_once(':').unwrap_or((text, ""));
    let mut kinds = ResourceType::ALL.iter();
    let kind = kinds.find(|kind| words::is_named(word, kind.name()));
    match (kind, (!name.is_empty()).then(|| name.to_owned())) {
        (Some(ResourceType::Cluster), _) => Ok(Target::Cluster),
        (Some(ResourceType::Topic), Some(name)) => Ok(Target::Topic(name)),
        (Some(ResourceType::Group), Some(name)) => Ok(Target::Group(name)),
        (Some(ResourceType::TransactionalId), Some(name)) => Ok(Target::TransactionalId(name)),
        (None, Some(name)) if words::is_named(word, "subject") => {
            words::subject(&name).map(Target::Topic)
        }
        _ => Err("expected topic:NAME, group:NAME, transactional-id:NAME, subject:NAME or cluster"),
    }
}

fn operation(word: &str) -> Result<Operation, String> {
    match words::operation(word)? {
        Operation::All => Err("name a single operation to check, such as read or write".to_owned()),
        operation => Ok(operation),
    }
}

#[derive(Debug, Serialize)]
struct Checked<'a> {
    allowed: bool,
    /// The rule that decided, in words.
    reason: String,
    /// The ACL that decided, if one did.
    acl: Option<Row<'a>>,
    /// Whether the cluster enforces its rules.
    enforced: bool,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let resource = options.resource.resource();
    words::check_fit(options.operation, resource.parts().0)?;
    let mut client = options.reporting.connect.client()?;
    let status = access::read(&client.call_any(&access::request()).await?)?;
    let support = status.as_ref().map(|(status, _)| GroupSupport::of(status));
    let support = support.unwrap_or_default();
    let status = status.map_or_else(assumed, |(status, _)| status);
    if options.operation == Operation::ClusterAction {
        match status.knows_nodes {
            Some(true) => {
                let checked = Checked {
                    allowed: is_node(&options.principal),
                    reason: "the nodes have a cluster secret, so this operation is only for nodes"
                        .into(),
                    acl: None,
                    enforced: true,
                };
                return checked.finish(&options.reporting);
            }
            Some(false) => {}
            None => say(
                "warning: this broker does not report whether it has a cluster secret, with which only nodes are allowed",
            ),
        }
    }
    if !status.has_authorizer {
        let checked = Checked {
            allowed: true,
            reason: "the node has no authorizer.class.name, so everybody may do everything".into(),
            acl: None,
            enforced: false,
        };
        return checked.finish(&options.reporting);
    }
    let is_enforced = status.is_enforced;
    let rules = Rules::read(&mut client, status).await?;
    let (principal, groups) = user_and_groups(&options, support);
    let caller = Rules::caller(principal, &groups, options.host);
    let verdict = rules.judge(caller, options.operation, resource);
    let is_super_user = verdict == Verdict::SuperUser;
    let covering = || covering(&rules.acls, resource).filter(|_| !is_super_user);
    let of_groups = covering()
        .map(|acl| &*acl.principal)
        .filter(|it| group_name(it).is_some());
    let of_groups: Vec<_> = of_groups.collect();
    let named: Vec<_> = options
        .member_of
        .iter()
        .map(|it| format!("{GROUP}{it}"))
        .collect();
    let asked = named.iter().chain([&options.principal]).map(String::as_str);
    for warning in dormant::warnings(asked.chain(of_groups.iter().copied()), support) {
        say(&format!("warning: {warning}"));
    }
    // The name of a directory's group has commas too.
    let is_list = |name: &&String| name.contains(',') && !name.contains('=');
    if let Some(name) = options.member_of.iter().find(is_list) {
        say(&format!(
            "warning: {name} was checked as one group: repeat --member-of for each group"
        ));
    }
    if matches!(support, GroupSupport::On { .. }) && groups.is_empty() && !of_groups.is_empty() {
        say("some ACLs of this resource apply to groups: name those of the user with --member-of");
    }
    if options.host.is_none()
        && covering().any(|acl| acl.host != WILDCARD && caller.is(&acl.principal))
    {
        say(
            "some ACLs of this user and resource apply only to certain addresses: give the client's address with --host",
        );
    }
    let checked = Checked {
        allowed: verdict.is_allowed(),
        reason: verdict.to_string(),
        acl: match verdict {
            Verdict::Acl(acl) => Some(Row::of(acl)),
            _ => None,
        },
        enforced: is_enforced,
    };
    checked.finish(&options.reporting)
}

impl Checked<'_> {
    fn finish(&self, reporting: &Reporting) -> Result<()> {
        print(self, reporting.format())?;
        if self.allowed {
            Ok(())
        } else {
            Err(Denied.into())
        }
    }
}

/// Returns Kafka's defaults, for a broker that does not report its settings.
fn assumed() -> AccessStatus {
    say(
        "this broker does not report its super.users and allow.everyone.if.no.acl.found: only the ACLs are checked",
    );
    AccessStatus {
        has_authorizer: true,
        is_enforced: true,
        ..AccessStatus::default()
    }
}

/// Whom the cluster would see. It sees no groups while they are off.
fn user_and_groups(options: &Options, support: GroupSupport) -> (&str, Groups) {
    let mut groups: Vec<_> = options.member_of.iter().map(String::as_str).collect();
    let mut principal = options.principal.as_str();
    if let Some(name) = group_name(principal) {
        groups.push(name);
        principal = EVERYBODY;
    }
    if support == GroupSupport::Off {
        groups.clear();
    }
    let has_subgroups = support == GroupSupport::known(true, true);
    (principal, Groups::of(&groups, &[], has_subgroups))
}

fn covering<'a>(acls: &'a AclsImage, resource: Resource<'a>) -> impl Iterator<Item = &'a Acl> {
    let (kind, name) = resource.parts();
    let topic = topic_of_subject(name).filter(|_| kind == ResourceType::Topic);
    let names = [name].into_iter().chain(topic);
    names
        .flat_map(move |name| acls.covering(kind, name))
        .flatten()
}

impl Report for Checked<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let reason = printable(&self.reason);
        match (self.allowed, self.enforced) {
            (true, _) => writeln!(out, "allowed: {reason}"),
            (false, true) => writeln!(out, "denied: {reason}"),
            (false, false) => writeln!(out, "denied after `ottla cluster upgrade`: {reason}"),
        }
    }
}
