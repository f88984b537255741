//! The program of `--beside`: further clients that work during a run and judge their own results.
//!
//! jepsen/README.md describes the lines that it reads and prints. It runs in the harness's network
//! namespace, so a cut between a node and the clients includes it.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ottla::clock;
use rustix::process::{Pid, WaitId, WaitIdOptions, WaitIdStatus, waitid};
use tokio::time::sleep;

use super::guard::{Guard, Made};
use super::run::Options;
use super::shared::Shared;

const READY_WITHIN: Duration = Duration::from_mins(3);
/// Clients with default timeouts can need minutes to resume.
const VERDICT_WITHIN: Duration = Duration::from_mins(10);
const LOOK_EVERY: Duration = Duration::from_millis(50);
const READY: &str = "ready";

/// The running program. Dropping it kills its process group.
#[derive(Debug)]
pub(super) struct Companion {
    /// Reaped only after the guard has killed the group, so that no other group can have taken its
    /// id.
    child: Child,
    guard: Option<Guard>,
    stdout: PathBuf,
    stderr: PathBuf,
}

/// What the program has printed.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<String>,
    /// All other lines.
    pub(super) notes: Vec<String>,
}

impl Findings {
    fn parse(printed: &str) -> Self {
        let mut findings = Self::default();
        for line in printed.lines().filter(|line| *line != READY) {
            match line.strip_prefix("PROBLEM: ") {
                Some(problem) => findings.problems.push(problem.to_owned()),
                None => findings.notes.push(line.to_owned()),
            }
        }
        findings
    }

    pub(super) fn is_inconclusive(&self) -> bool {
        self.notes.iter().any(|note| note.starts_with("NOT MET: "))
    }
}

impl Companion {
    /// Starts the program and waits until it is ready for faults.
    pub(super) async fn start(program: &Path, options: &Options, shared: &Shared) -> Result<Self> {
        let dir = options.out.join("beside");
        fs::create_dir(&dir).with_context(|| format!("create {}", dir.display()))?;
        let stdout = dir.join("stdout");
        let stderr = dir.join("stderr");
        // The spare node comes last, and does not run yet.
        let addresses = shared.addresses.values().take(options.nodes);
        let addresses: Vec<_> = addresses.map(ToString::to_string).collect();
        let mut guard = Guard::start(&options.guard).context("start the guard")?;
        let child = Command::new(program)
            .arg(addresses.join(","))
            .arg(&dir)
            .stdin(Stdio::piped())
            .stdout(File::create(&stdout).context("create the program's output")?)
            .stderr(File::create(&stderr).context("create the program's log")?)
            .process_group(0)
            .spawn()
            .with_context(|| format!("--beside: run {}", program.display()))?;
        guard.made(&Made::Group(child.id()))?;
        let companion = Self {
            child,
            guard: Some(guard),
            stdout,
            stderr,
        };
        companion.await_ready().await?;
        Ok(companion)
    }

    async fn await_ready(&self) -> Result<()> {
        let until = clock::uptime() + READY_WITHIN;
        while !self.printed()?.lines().any(|line| line == READY) {
            ensure!(
                self.exit()?.is_none() && clock::uptime() < until,
                "the program of --beside did not print {READY:?}; see {}",
                self.stderr.display()
            );
            sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Writes a line to the program's standard input.
    pub(super) fn tell(&self, line: &str) {
        if let Some(mut stdin) = self.child.stdin.as_ref() {
            // This fails if the program has exited, which `finish` reports.
            let _ = writeln!(stdin, "{line}");
        }
    }

    /// Tells the program that the faults are over, and waits for its verdict.
    pub(super) async fn finish(&self) -> Result<Findings> {
        let failure = self.await_exit().await?;
        let mut findings = Findings::parse(&self.printed()?);
        if let Some(failure) = failure {
            let log = self.stderr.display();
            let problem = format!("the program of --beside {failure}; see {log}");
            findings.problems.push(problem);
        }
        Ok(findings)
    }

    /// Returns how the program has failed, if it has.
    async fn await_exit(&self) -> Result<Option<&'static str>> {
        if self.exit()?.is_some() {
            return Ok(Some("exited before the faults were over"));
        }
        self.tell("finish");
        let until = clock::uptime() + VERDICT_WITHIN;
        while clock::uptime() < until {
            if let Some(exit) = self.exit()? {
                return Ok((exit.exit_status() != Some(0)).then_some("failed"));
            }
            sleep(LOOK_EVERY).await;
        }
        Ok(Some("gave no verdict in time"))
    }

    fn exit(&self) -> Result<Option<WaitIdStatus>> {
        let id = WaitId::Pid(Pid::from_child(&self.child));
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        waitid(id, peek).context("look at the program of --beside")
    }

    fn printed(&self) -> Result<String> {
        let bytes = fs::read(&self.stdout).context("read the program's output")?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Drop for Companion {
    fn drop(&mut self) {
        drop(self.guard.take());
        let _ = self.child.wait();
    }
}
