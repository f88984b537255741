//! The flags that every client command takes.

use clap::Args;
use ottla_client::{Client, HostPort};

use crate::credentials::{self, Credentials, DEFAULT_BOOTSTRAP};
use crate::output::OutputFormat;
use crate::{embedded, value};

/// How to reach the cluster: every client command takes these.
#[derive(Args, Clone, Debug)]
pub struct Connect {
    /// The brokers to contact first; only one of them has to respond
    #[arg(
        short = 'b',
        long,
        visible_alias = "bootstrap-server",
        alias = "brokers",
        value_name = "HOST:PORT,...",
        env = "OTTLA_BOOTSTRAP",
        value_delimiter = ',',
        value_parser = credentials::address,
        default_value = DEFAULT_BOOTSTRAP
    )]
    pub bootstrap: Vec<HostPort>,
    /// How long to wait for a response
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = value::duration)]
    pub timeout: std::time::Duration,
    #[command(flatten)]
    pub credentials: Box<Credentials>,
}

impl Connect {
    pub fn client(&self) -> anyhow::Result<Client> {
        if let Some(relay) = embedded::relay() {
            return Ok(Client::relayed(relay, self.timeout));
        }
        let security = self.credentials.security()?;
        Ok(Client::new(self.bootstrap.clone(), self.timeout, security))
    }
}

/// What every command with a report takes.
#[derive(Args, Clone, Debug)]
pub struct Reporting {
    #[command(flatten)]
    pub connect: Connect,
    /// Print a table or JSON
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub output: OutputFormat,
    /// The same as --output json
    #[arg(long, conflicts_with = "output")]
    pub json: bool,
}

impl Reporting {
    pub fn format(&self) -> OutputFormat {
        self.output.or_json(self.json)
    }
}
