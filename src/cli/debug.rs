//! `ottla debug bundle`: what a node shows over HTTP, in one archive for a bug report.
//!
//! A node in trouble may not answer everything. What is missing is named, in the archive too, and the rest is kept.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::{BodyExt as _, Limited};
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;

use super::client::HostPort;
use super::output::{Stdout, classify, printable};
use super::{message, say, value};
use crate::config::DEFAULT_HTTP;
use crate::monitor::dump::DUMPS;
use crate::net::dial;
use crate::{VERSION, clock};

/// Files of the archive and their pages, besides the dumps.
const PAGES: [(&str, &str); 3] = [
    ("health.json", "/readyz"),
    ("metrics.txt", "/metrics?names=ottla"),
    ("metrics-partitions.txt", "/metrics/partitions?names=ottla"),
];
const PAGE_BYTES_MAX: usize = 1 << 30;
const INCLUDED_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Pack a node's log, settings, metrics and state into an archive; run it on the node's machine
    Bundle(Options),
}

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// The archive to make [default: ottla-bundle-TIME.tar.gz]
    file: Option<PathBuf>,
    /// The HTTP listeners of the nodes
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', default_value = DEFAULT_HTTP, value_parser = address)]
    http: Vec<HostPort>,
    /// Add a file as it is, such as the log of a process that ended; its last 64 MiB (repeatable)
    #[arg(long, value_name = "FILE")]
    include: Vec<PathBuf>,
    /// Give up on an answer after this time
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = value::duration)]
    timeout: Duration,
}

/// Takes the URL that a node logs, too. The port is needed: the default of a [`HostPort`] is Kafka's.
fn address(text: &str) -> Result<HostPort, String> {
    let text = text.trim_start_matches("http://").trim_end_matches('/');
    let address: HostPort = text.parse()?;
    if text.ends_with(&format!(":{}", address.port)) {
        Ok(address)
    } else {
        Err(format!("expected HOST:PORT, such as {DEFAULT_HTTP}"))
    }
}

pub(super) async fn run(Command::Bundle(options): Command) -> Result<()> {
    let (mut files, mut missing) = (Vec::new(), Vec::new());
    for (number, path) in (1..).zip(&options.include) {
        let name = path.file_name().unwrap_or_default().display();
        files.push((
            format!("included/{number}-{name}"),
            tail(path).with_context(|| format!("read {}", path.display()))?,
        ));
    }
    for node in &options.http {
        if let Err(error) = get(node, "/livez", options.timeout).await {
            missing.push(format!("{node}: {}", message(&error)));
            continue;
        }
        let pages = PAGES
            .map(|(name, path)| (name, path.to_owned()))
            .into_iter();
        for (name, path) in pages.chain(DUMPS.map(|(name, _)| (name, format!("/debug/{name}")))) {
            match get(node, &path, options.timeout).await {
                Ok(page) => files.push((format!("{}-{}/{name}", node.host, node.port), page)),
                Err(error) => missing.push(format!("{node}{path}: {}", message(&error))),
            }
        }
    }
    if files.is_empty() {
        bail!(
            "{}; give --http the address of the node's HTTP listener, or --include its log if it does not run",
            missing.join("; ")
        );
    }
    let now = jiff::Timestamp::from_millisecond(clock::wall().as_millis())?;
    let mut about = format!(
        "made by ottla {VERSION} at {now}\non {:?}\n",
        rustix::system::uname()
    );
    for reason in &missing {
        say(&format!("missing: {reason}"));
        about.extend(["missing: ", reason, "\n"]);
    }
    files.push(("about.txt".to_owned(), about.into()));

    let name = format!("ottla-bundle-{}", now.strftime("%Y%m%dT%H%M%SZ"));
    let path = options
        .file
        .unwrap_or_else(|| format!("{name}.tar.gz").into());
    write(&path, &name, now, &files).with_context(|| format!("make {}", path.display()))?;
    let mut out = Stdout::lock();
    writeln!(out, "{}", path.display())
        .and_then(|()| out.flush())
        .map_err(classify)
}

fn tail(path: &Path) -> Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    // A pipe has no length, and can't seek.
    if let Some(skipped) = file.metadata()?.len().checked_sub(INCLUDED_BYTES_MAX) {
        file.seek(SeekFrom::Start(skipped))?;
    }
    let count = file.take(2 * INCLUDED_BYTES_MAX).read_to_end(&mut bytes)?;
    if count as u64 == 2 * INCLUDED_BYTES_MAX {
        bail!("it is too long for a pipe: save it as a file first");
    }
    Ok(bytes)
}

async fn get(node: &HostPort, path: &str, within: Duration) -> Result<Vec<u8>> {
    let exchange = async {
        let socket = dial::connect((&node.host, node.port)).await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        let request = Request::get(path)
            .header(HOST, node.to_string())
            .body(String::new())?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, PAGE_BYTES_MAX)
            .collect()
            .await
            .map_err(anyhow::Error::from_boxed)?
            .to_bytes();
        // A node that is not ready says why.
        if head.status != StatusCode::OK && path != "/readyz" {
            let reason = String::from_utf8_lossy(&body);
            bail!(
                "{}: {:.200}",
                head.status,
                printable(reason.lines().next().unwrap_or_default())
            );
        }
        Ok(body.into())
    };
    tokio::time::timeout(within, exchange)
        .await
        .ok()
        .context("no answer in time")?
}

/// Never over a file that exists; readable by its owner only.
fn write(path: &Path, top: &str, now: jiff::Timestamp, files: &[(String, Vec<u8>)]) -> Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(now.as_second().unsigned_abs());
        archive.append_data(&mut header, format!("{top}/{name}"), &bytes[..])?;
    }
    let packed = archive.into_inner()?.finish()?;
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    // Half an archive would be in the way of the next try.
    Ok(file
        .write_all(&packed)
        .inspect_err(|_| drop(std::fs::remove_file(path)))?)
}
