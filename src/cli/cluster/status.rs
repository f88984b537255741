//! `ottla cluster status`: the cluster now, or with `--watch` as it changes.

use anyhow::Result;

use super::view::View;
use crate::Reporting;
use crate::output::print;
use crate::watch::watch;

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
    print(&View::query_with_releases(&mut client).await?, format)
}
