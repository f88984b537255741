//! `ottla debug bundle`: collects a node's HTTP pages in one archive for a bug report.
//!
//! A faulty node may not serve every page. The command keeps the pages that it gets, and lists the
//! missing ones, both in its output and in the archive.

mod http;

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use flate2::Compression;
use flate2::write::GzEncoder;
use ottla_cli_base::credentials::Credentials;
use ottla_cli_base::output::{Stdout, classify};
use ottla_cli_base::profile::Profile;
use ottla_cli_base::{say, value};
use ottla_client::message;
use ottla_config::DEFAULT_HTTP;
use ottla_telemetry::clock;

use self::http::{Site, Url};
use super::Server;

/// The files of the archive other than the dumps, each with the page that it comes from.
const PAGES: [(&str, &str); 3] = [
    ("health.json", "/readyz"),
    ("metrics.txt", "/metrics?names=ottla"),
    ("metrics-partitions.txt", "/metrics/partitions?names=ottla"),
];
const INCLUDED_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Collect a node's log, settings, metrics and state in an archive; run this on the node's
    /// machine
    #[command(
        after_help = "The command names the items that it could not collect, and fails only if it collects nothing. With \
        --tls-ca and only loopback addresses, the certificate need not name the host."
    )]
    Bundle(Options),
}

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// The archive to create, or - for standard output [default: ottla-bundle-TIME.tar.gz, in the
    /// temporary directory if the current one is not writable]
    file: Option<PathBuf>,
    /// The HTTP listeners of the nodes; prefix an address with https:// to use TLS; without a
    /// prefix, the TLS flags decide, and a loopback address falls back to plain HTTP
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', default_value = DEFAULT_HTTP)]
    http: Vec<Url>,
    /// Add a file unchanged, such as the log of a process that has exited; only its last 64 MiB are
    /// included (repeatable)
    #[arg(long, value_name = "FILE")]
    include: Vec<PathBuf>,
    /// How long to wait for a response
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = value::duration)]
    timeout: Duration,
    #[command(flatten)]
    credentials: Box<Credentials>,
}

pub(super) async fn run(Command::Bundle(options): Command, server: &Server<'_>) -> Result<()> {
    let mut files = Vec::new();
    let mut missing = Vec::new();
    for (number, path) in (1..).zip(&options.include) {
        let name = path.file_name().unwrap_or_default().display();
        files.push((
            format!("included/{number}-{name}"),
            tail(path).with_context(|| format!("cannot read {}", path.display()))?,
        ));
    }
    let mut credentials = *options.credentials;
    let is_own = |profile: &Profile| options.http.iter().all(|url| url.may_get_login_of(profile));
    if let Some(profile) = credentials.profile().filter(is_own) {
        credentials = credentials.with_login_of(&profile);
    }
    if options.http.iter().any(|url| url.is_https == Some(true)) {
        credentials = credentials.with_tls();
    }
    if options.http.iter().all(Url::is_loopback) {
        credentials = credentials.for_loopback();
    }
    let security = credentials.security()?.current().await?;
    for url in &options.http {
        let node = &url.address;
        let site = match Site::find(url, &security, options.timeout).await {
            Ok(site) => site,
            Err(error) => {
                missing.push(format!("{node}: {}", message(&error)));
                continue;
            }
        };
        let pages = PAGES
            .map(|(name, path)| (name, path.to_owned()))
            .into_iter();
        for (name, path) in pages.chain(
            server
                .dumps
                .iter()
                .map(|&name| (name, format!("/debug/{name}"))),
        ) {
            match site.get(&path).await {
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
        "made by ottla {} at {now}\non {:?}\n",
        server.version,
        rustix::system::uname()
    );
    for reason in &missing {
        say(&format!("missing: {reason}"));
        about.extend(["missing: ", reason, "\n"]);
    }
    files.push(("about.txt".to_owned(), about.into()));

    let name = format!("ottla-bundle-{}", now.strftime("%Y%m%dT%H%M%SZ"));
    let packed = pack(&name, now, &files)?;
    let mut out = Stdout::lock();
    let create = |path: PathBuf| {
        write(&path, &packed)
            .with_context(|| format!("cannot create {}", path.display()))
            .map(|()| path)
    };
    let path = match options.file {
        Some(path) if path == Path::new("-") => {
            return out
                .write_all(&packed)
                .and_then(|()| out.flush())
                .map_err(classify);
        }
        Some(path) => create(path)?,
        None => {
            let file = format!("{name}.tar.gz");
            create(PathBuf::from(&file))
                .or_else(|error| create(std::env::temp_dir().join(file)).map_err(|_| error))
                .context(
                    "cannot write the bundle (name a writable file, or - for standard output)",
                )?
        }
    };
    writeln!(out, "{}", path.display())
        .and_then(|()| out.flush())
        .map_err(classify)
}

fn tail(path: &Path) -> Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let mut bytes = Vec::new();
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

fn pack(top: &str, now: jiff::Timestamp, files: &[(String, Vec<u8>)]) -> Result<Vec<u8>> {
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
    Ok(archive.into_inner()?.finish()?)
}

/// Writes a file that only its owner can read. Never overwrites an existing file.
fn write(path: &Path, packed: &[u8]) -> Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    // Remove a partial archive, because it would block the next attempt.
    Ok(file
        .write_all(packed)
        .inspect_err(|_| drop(std::fs::remove_file(path)))?)
}
