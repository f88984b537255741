//! `ottla acl remove`. It removes exactly the ACLs that it has shown, and none that were added in
//! the meantime.

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::failover::repeat_if_interrupted;
use ottla_cli_base::output::{Report as _, print};
use ottla_cli_base::{Reporting, confirm, consequences};
use ottla_client::{Client, told};
use ottla_metadata::acl::{Acl, PatternType, ResourceType};
use ottla_platform::shell::shell_word;
use ottla_wire::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};

use super::letters::{self, Change};
use super::list::Filter;
use super::selection::Reach;
use super::{Acls, loss};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    filter: Filter,
    /// Do not fail if no ACL matches
    #[arg(long)]
    if_exists: bool,
    /// Show the ACLs that would be removed, without removing them
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    if options.filter.is_open() {
        bail!("specify which ACLs to remove, for example with --principal USER or --topic NAME");
    }
    let mut client = options.reporting.connect.client()?;
    let acls = options.filter.find(&mut client, Reach::Named).await?;
    if acls.is_empty() && !options.if_exists {
        bail!("no ACL matches; `ottla acl list` shows them, and a prefix needs --prefixed");
    }
    letters::warn_of(&mut client, Change::Remove, &acls).await;
    consequences::announce(loss::consequences(&client, &[], &acls).await);
    if !acls.is_empty() && !options.dry_run {
        if !options.yes {
            Acls::of(&acls).write_table(&mut std::io::stderr().lock())?;
            confirm::ask("Remove these ACLs?", "nothing was removed")?;
        }
        remove(&mut client, &acls).await?;
    }
    let is_on = options.dry_run;
    DryRun { is_on }.note_unvalidated();
    print(&Acls::of(&acls), options.reporting.format())
}

/// The command that removes this ACL and no other. `None` if no flag selects its resource.
pub(crate) fn command_to_remove(acl: &Acl) -> Option<String> {
    let name = shell_word(&acl.name);
    let resource = match acl.resource_type {
        ResourceType::Topic => format!("--topic={name}"),
        ResourceType::Group => format!("--group={name}"),
        ResourceType::TransactionalId => format!("--transactional-id={name}"),
        ResourceType::Cluster if acl.pattern_type == PatternType::Literal => "--cluster".to_owned(),
        _ => return None,
    };
    let prefixed = match acl.pattern_type {
        PatternType::Literal => "",
        PatternType::Prefixed => " --prefixed",
    };
    Some(format!(
        "ottla acl remove --{}={} --host={} --operation={} {resource}{prefixed}",
        acl.permission.name().to_ascii_lowercase(),
        shell_word(&acl.principal),
        shell_word(&acl.host),
        acl.operation.name()
    ))
}

pub(crate) async fn remove(client: &mut Client, acls: &[Acl]) -> Result<()> {
    let filters = acls.iter().map(|acl| DeleteAclsFilter {
        resource_type_filter: acl.resource_type.code(),
        resource_name_filter: Some(acl.name.as_str().into()),
        pattern_type_filter: acl.pattern_type.code(),
        principal_filter: Some(acl.principal.as_str().into()),
        host_filter: Some(acl.host.as_str().into()),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    });
    let request = DeleteAclsRequest {
        filters: filters.collect(),
    };
    repeat_if_interrupted(client, async |client| {
        let answer = client.call_any(&request).await?;
        for (acl, result) in acls.iter().zip(&answer.decode()?.filter_results) {
            let what = || format!("cannot remove \"{acl}\"");
            told(result.error_code, result.error_message.as_deref()).with_context(what)?;
            for matched in &result.matching_acls {
                told(matched.error_code, matched.error_message.as_deref()).with_context(what)?;
            }
        }
        Ok(())
    })
    .await
}
