//! The guard: a separate process that removes a run's resources, however the run ends.
//!
//! The harness reports each resource that it creates over a pipe. The pipe closes when the harness
//! exits, whether by a return, a panic or `kill -9`. The guard then kills the processes and removes
//! the links and namespaces that were reported, and nothing else.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io::{self, BufRead, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdin, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// The subcommand under which `ottla-fault` is a guard.
pub const SUBCOMMAND: &str = "guard";

/// Something to remove.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Made {
    /// A child of the harness. It must be reported as gone before its process id can be reused.
    Process(u32),
    /// A child of the harness that leads a process group, with all members of that group.
    Group(u32),
    /// A network interface.
    Link(String),
    /// A network namespace.
    Namespace(String),
}

/// The harness's end of the pipe.
#[derive(Debug)]
pub(super) struct Guard {
    child: Child,
    pipe: Option<ChildStdin>,
}

impl Guard {
    /// Starts a guard: `program guard`.
    pub(super) fn start(program: impl AsRef<OsStr>) -> io::Result<Self> {
        let mut child = Command::new(program)
            .arg(SUBCOMMAND)
            .stdin(Stdio::piped())
            // A separate process group, so that Ctrl-C reaches only the harness.
            .process_group(0)
            .spawn()?;
        let pipe = child.stdin.take();
        Ok(Self { child, pipe })
    }

    /// Reports a new resource to the guard.
    pub(super) fn made(&mut self, made: &Made) -> io::Result<()> {
        self.tell('+', made)
    }

    /// Reports that a resource no longer exists.
    pub(super) fn gone(&mut self, made: &Made) -> io::Result<()> {
        if let Made::Process(id) = made {
            remove_leftovers(*id);
        }
        self.tell('-', made)
    }

    fn tell(&mut self, sign: char, made: &Made) -> io::Result<()> {
        let pipe = self.pipe.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        let line = match made {
            Made::Process(id) => format!("{sign} process {id}\n"),
            Made::Group(id) => format!("{sign} group {id}\n"),
            Made::Link(name) => format!("{sign} link {name}\n"),
            Made::Namespace(name) => format!("{sign} namespace {name}\n"),
        };
        pipe.write_all(line.as_bytes())
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.pipe.take();
        let _ = self.child.wait();
    }
}

/// Runs the guard: reads the pipe until it closes, then removes the remaining resources.
///
/// # Errors
/// A resource could not be removed. The others were still removed.
pub fn serve(pipe: impl io::Read) -> io::Result<()> {
    let mut left = BTreeSet::new();
    for line in BufReader::new(pipe).lines().map_while(Result::ok) {
        match parse(&line) {
            Some(('+', made)) => {
                left.insert(made);
            }
            Some(('-', made)) => {
                left.remove(&made);
            }
            _ => {}
        }
    }
    // Processes come first: they keep namespaces alive.
    let removed: Vec<_> = left.iter().map(remove).collect();
    removed.into_iter().collect()
}

fn parse(line: &str) -> Option<(char, Made)> {
    let mut words = line.split(' ');
    let sign = words.next()?.chars().next()?;
    let kind = words.next()?;
    let name = words.next()?;
    let made = match kind {
        "process" => Made::Process(name.parse().ok()?),
        "group" => Made::Group(name.parse().ok()?),
        "link" => Made::Link(name.to_owned()),
        "namespace" => Made::Namespace(name.to_owned()),
        _ => return None,
    };
    Some((sign, made))
}

fn remove(made: &Made) -> io::Result<()> {
    match made {
        Made::Process(id) => {
            let pid = i32::try_from(*id).ok().and_then(Pid::from_raw);
            // The process may have exited already.
            let _ = pid.map(|pid| kill_process(pid, Signal::KILL));
            remove_leftovers(*id);
            Ok(())
        }
        Made::Group(id) => {
            let leader = i32::try_from(*id).ok().and_then(Pid::from_raw);
            // All its members may have exited.
            let _ = leader.map(|leader| kill_process_group(leader, Signal::KILL));
            Ok(())
        }
        Made::Link(name) => ip(&["link", "del", name]),
        Made::Namespace(name) => ip(&["netns", "del", name]),
    }
}

/// Removes the files that libfaketime leaves in shared memory. The next process with this id would
/// fail if it found only one of the two.
fn remove_leftovers(process: u32) {
    for name in ["faketime_shm_", "sem.faketime_sem_"] {
        // Only nodes whose clocks may jump have any.
        let _ = fs::remove_file(format!("/dev/shm/{name}{process}"));
    }
}

fn ip(arguments: &[&str]) -> io::Result<()> {
    let status = Command::new("ip").args(arguments).status()?;
    let problem = format!("ip {}: {status}", arguments.join(" "));
    status
        .success()
        .then_some(())
        .ok_or_else(|| io::Error::other(problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_ended_at_the_end_of_the_pipe_unless_it_is_told_gone() {
        let sleeper = || Command::new("sleep").arg("60").spawn().unwrap();
        let mut told = sleeper();
        let mut gone = sleeper();
        let pipe = format!(
            "+ process {}\n+ process {}\nnonsense\n- process {}\n",
            told.id(),
            gone.id(),
            gone.id()
        );
        serve(pipe.as_bytes()).unwrap();
        assert!(!told.wait().unwrap().success());
        assert!(gone.try_wait().unwrap().is_none());
        gone.kill().unwrap();
        gone.wait().unwrap();
    }
}
