//! `ottla acl add`. Adding an ACL that already exists is not an error.

use anyhow::{Context as _, Result};
use ottla_cli_base::Reporting;
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::failover::repeat_if_interrupted;
use ottla_cli_base::output::print;
use ottla_client::{Client, told};
use ottla_metadata::acl::Acl;
use ottla_wire::messages::create_acls::{AclCreation, CreateAclsRequest};

use super::letters::{self, Change};
use super::selection::Selection;
use super::{Acls, dormant, loss};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,
    /// Show the ACLs that would be added, without adding them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let acls = options.selection.spelled_out()?;
    let mut client = options.reporting.connect.client()?;
    dormant::warn_of(&mut client, &acls).await;
    letters::warn_of(&mut client, Change::Add, &acls).await;
    let consequences = loss::consequences(&client, &acls, &[]).await;
    options.consent.obtain(consequences, options.dry_run)?;
    if !options.dry_run {
        create(&mut client, &acls).await?;
    }
    let is_on = options.dry_run;
    DryRun { is_on }.note_unvalidated();
    print(&Acls::of(&acls), options.reporting.format())
}

pub(crate) async fn create(client: &mut Client, acls: &[Acl]) -> Result<()> {
    let creations = acls.iter().map(|acl| AclCreation {
        resource_type: acl.resource_type.code(),
        resource_name: acl.name.as_str().into(),
        resource_pattern_type: acl.pattern_type.code(),
        principal: acl.principal.as_str().into(),
        host: acl.host.as_str().into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    });
    let request = CreateAclsRequest {
        creations: creations.collect(),
    };
    repeat_if_interrupted(client, async |client| {
        let answer = client.call_any(&request).await?;
        for (acl, result) in acls.iter().zip(&answer.decode()?.results) {
            told(result.error_code, result.error_message.as_deref())
                .with_context(|| format!("cannot add \"{acl}\""))?;
        }
        Ok(())
    })
    .await
}
