//! `ottla remote status`.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::Reporting;
use ottla_cli_base::output::{Report, Table, optional, print, printable};
use ottla_cli_base::value::{age_ms, bytes, cell_bytes, span};
use ottla_client::remote::RemoteStatus;
use serde::Serialize;

use super::{calls, problems};

#[derive(Debug, Serialize)]
struct Assessed {
    #[serde(flatten)]
    status: RemoteStatus,
    healthy: bool,
    problems: Vec<String>,
}

pub(super) async fn run(reporting: Reporting) -> Result<()> {
    let status = calls::checked_status(&mut reporting.connect.client()?).await?;
    let problems = problems::of_store(&status);
    let report = Assessed {
        status,
        healthy: problems.is_empty(),
        problems,
    };
    print(&report, reporting.format())?;
    problems::fail_on(&report.problems)
}

impl Report for Assessed {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let status = &self.status;
        let Some(url) = &status.url else {
            return Ok(());
        };
        let ago = |at: i64| format!("{} ago", span(age_ms(at)));
        writeln!(out, "store           {}", printable(url))?;
        writeln!(out, "tiered records  {}", bytes(status.remote_bytes))?;
        if let Some(old) = &status.restored_from {
            let old = printable(old);
            let left = bytes(status.inherited_bytes);
            writeln!(out, "still needs     {old} ({left} left to copy)")?;
        }
        let backup = status.backup.newest.as_ref().map(|it| ago(it.moment_ms));
        let backup = backup.as_deref().unwrap_or("none");
        let sweep = status.last_sweep.as_ref().map(|it| ago(it.finished_at_ms));
        let sweep = sweep
            .as_deref()
            .unwrap_or("none since the last restart or failover");
        writeln!(out, "newest backup   {backup}\nlast sweep      {sweep}\n")?;
        let mut table = Table::new(&[
            "BROKER",
            "WAITING",
            "WAITING-SIZE",
            "OLDEST",
            "CACHE",
            "UPLOADED",
            "DOWNLOADED",
            "PUT",
            "GET",
            "LIST",
            "DELETE",
            "FAILED",
        ]);
        for one in &status.brokers {
            table.row([
                &one.broker,
                &one.waiting_segments,
                &cell_bytes(one.waiting_bytes),
                &optional(one.waiting_since_ms.map(age_ms).map(span)),
                &cell_bytes(one.cache_bytes),
                &cell_bytes(one.uploaded_bytes),
                &cell_bytes(one.downloaded_bytes),
                &one.put_requests,
                &one.get_requests,
                &one.list_requests,
                &one.delete_requests,
                &one.failed_requests,
            ]);
        }
        table.write(out)?;
        for id in &status.down_brokers {
            writeln!(
                out,
                "warning: broker {id} is down, so its uploads and problems are not shown"
            )?;
        }
        problems::notes(status)
            .iter()
            .try_for_each(|it| writeln!(out, "note: {}", printable(it)))
    }
}
