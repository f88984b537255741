//! `ottla acl list`.

use anyhow::Result;
use ottla_cli_base::Reporting;
use ottla_cli_base::output::print;
use ottla_client::Client;
use ottla_metadata::acl::Acl;

use super::selection::{Reach, Selection};
use super::{Acls, all, words};

#[derive(Debug, clap::Args)]
pub(super) struct Filter {
    /// Only the ACLs that name this user, whether they allow or deny (repeatable)
    #[arg(long, value_name = "USER", value_parser = words::principal)]
    principal: Vec<String>,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let acls = options.filter.find(&mut client, Reach::Covering).await?;
    print(&Acls::of(&acls), options.reporting.format())
}

impl Filter {
    pub(super) fn is_open(&self) -> bool {
        self.principal.is_empty() && self.selection.is_open()
    }

    pub(super) async fn find(&self, client: &mut Client, reach: Reach) -> Result<Vec<Acl>> {
        let mut acls = all(client).await?;
        acls.retain(|acl| {
            (self.principal.is_empty() || self.principal.contains(&acl.principal))
                && self.selection.matches(acl, reach)
        });
        Ok(acls)
    }
}
