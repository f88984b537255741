//! `ottla user`: manages the users that log in with a password (SCRAM).
//!
//! One request can change a user only once, so each mechanism needs its own request.

mod delete;
mod export;
mod list;
mod password;

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::{Context as _, Result};
use ottla_client::{Client, told};
use ottla_metadata::credential::ScramHash;
use ottla_platform::collect::CollectTree as _;
use ottla_security::principal;
use ottla_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion,
};
use ottla_wire::messages::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use serde::Serialize;

pub(crate) use self::password::upsertion;
use ottla_cli_base::access;
use ottla_cli_base::output::{Report, Table};

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Create a user with a password
    Create(password::CreateOptions),
    /// List users and their SASL mechanisms
    #[command(visible_alias = "ls")]
    List(list::Options),
    /// Delete users; their ACLs and quotas are kept
    #[command(visible_alias = "rm")]
    Delete(delete::Options),
    /// Change a user's password
    Passwd(password::ChangeOptions),
    /// Let one principal, the login of a standby, copy all users with their credentials
    AllowExport(export::AllowOptions),
    /// Let nobody copy the users
    DenyExport(export::DenyOptions),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Create(options) => password::create(options).await,
        Command::List(options) => list::run(options).await,
        Command::Delete(options) => delete::run(options).await,
        Command::Passwd(options) => password::change(options).await,
        Command::AllowExport(options) => export::allow(options).await,
        Command::DenyExport(options) => export::deny(options).await,
    }
}

/// Every user, with the mechanisms that it has a password for.
pub(crate) async fn users(client: &mut Client) -> Result<BTreeMap<String, Vec<ScramHash>>> {
    let request = DescribeUserScramCredentialsRequest { users: None };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref())
        .context("cannot list the users")?;
    let users = response.results.iter().map(|user| {
        let infos = user.credential_infos.iter();
        let hashes = infos.filter_map(|info| ScramHash::from_code(info.mechanism));
        (user.user.to_string(), hashes.collect())
    });
    Ok(users.collect_tree())
}

pub(crate) async fn alter(
    client: &mut Client,
    request: &AlterUserScramCredentialsRequest<'_>,
) -> Result<()> {
    let answer = client.call_any(request).await?;
    for result in &answer.decode()?.results {
        told(result.error_code, result.error_message.as_deref())?;
    }
    Ok(())
}

/// Deletes the user's password for one mechanism.
pub(crate) async fn forget(client: &mut Client, name: &str, hash: ScramHash) -> Result<()> {
    let request = AlterUserScramCredentialsRequest {
        deletions: vec![ScramCredentialDeletion {
            name: name.into(),
            mechanism: hash.code(),
        }],
        upsertions: Vec::new(),
    };
    alter(client, &request).await
}

/// The user who runs the command. In the console, only the node knows that.
async fn own_name(client: &mut Client) -> Option<String> {
    if let Some(name) = client.user() {
        return Some(name.to_owned());
    }
    let answer = client.call_any(&access::request()).await.ok()?;
    let (principal, _) = access::caller(&answer).ok()??;
    principal::user_name(&principal).map(str::to_owned)
}

fn no_such_user(name: &str) -> anyhow::Error {
    anyhow::anyhow!(
        "there is no user {name}; `ottla user list` shows the users, and `ottla user create` creates one"
    )
}

/// The outcome for each user that a command was asked to change.
#[derive(Debug, Default, Serialize)]
struct Outcomes {
    users: Vec<Outcome>,
}

#[derive(Debug, Serialize)]
struct Outcome {
    user: String,
    /// `created`, `exists`, `changed`, `deleted` or `absent`; in a dry run, `would-create` and so
    /// on
    status: &'static str,
}

impl Outcomes {
    fn with(mut self, user: &str, status: &'static str) -> Self {
        let user = user.to_owned();
        self.users.push(Outcome { user, status });
        self
    }
}

impl Report for Outcomes {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["USER", "STATUS"]);
        for outcome in &self.users {
            table.row([&outcome.user, &outcome.status]);
        }
        table.write(out)
    }
}
