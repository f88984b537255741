//! `ottla cluster status`: the cluster now, or with `--watch` as it changes.

use anyhow::Result;
use ottla_cli_base::output::print;
use ottla_cli_base::watch::watch;
use ottla_cli_base::{Reporting, embedded};
use ottla_telemetry::facts::is_expired_certificate;

use super::view::View;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Refresh every second until Ctrl-C; without a terminal, print one line (or JSON object) per
    /// change
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let format = options.reporting.format();
    if options.watch {
        let look = async || View::query_with_releases(&mut client).await;
        return watch(look, |view| Ok(view.line()), "unreachable", format).await;
    }
    let view = View::query_with_releases(&mut client).await?;
    let expired = view
        .problems()
        .iter()
        .filter(|it| is_expired_certificate(it));
    embedded::note(|facts| {
        facts
            .expired_certificates
            .extend(expired.map(|it| it.message.clone()));
    });
    print(&view, format)
}
