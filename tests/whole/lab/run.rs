//! Runs `ottla` and looks at what it did.

use std::io::Write as _;
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{Lab, OTTLA};

/// A finished command.
pub(crate) struct Done(Output);

impl Done {
    pub(crate) fn code(&self) -> i32 {
        self.0.status.code().expect("ended by itself")
    }

    pub(crate) fn stdout(&self) -> String {
        String::from_utf8(self.0.stdout.clone()).unwrap()
    }

    pub(crate) fn stderr(&self) -> String {
        String::from_utf8_lossy(&self.0.stderr).into_owned()
    }

    /// The standard output, after exit code 0.
    #[track_caller]
    pub(crate) fn succeeded(&self) -> String {
        assert_eq!(self.code(), 0, "{}{}", self.stdout(), self.stderr());
        self.stdout()
    }

    /// Exit code 1, and after any warnings an error with all of `words`.
    #[track_caller]
    pub(crate) fn assert_failed(&self, words: &[&str]) {
        let error = self.stderr();
        let error: String = error
            .split_inclusive('\n')
            .skip_while(|it| it.starts_with("waiting: ") || it.starts_with("warning: "))
            .collect();
        assert_eq!(self.code(), 1, "{error}");
        assert!(error.starts_with("error: "), "{error}");
        for word in words {
            assert!(error.contains(word), "{word:?} is not in: {error}");
        }
    }
}

/// Runs with `input` on the standard input, without the environment's bootstrap.
pub(crate) fn ottla_with(arguments: &[&str], input: &[u8]) -> Done {
    finish(command(arguments).spawn().unwrap(), input)
}

/// Gives it `input`, and waits for its end.
pub(crate) fn finish(mut child: Child, input: &[u8]) -> Done {
    let mut stdin = child.stdin.take().unwrap();
    let input = input.to_vec();
    let writer = std::thread::spawn(move || {
        // A command that ends early does not read its input: that is its right.
        let _ = stdin.write_all(&input);
    });
    let output = child.wait_with_output().unwrap();
    writer.join().unwrap();
    Done(output)
}

/// With pipes, and without the addresses and logins of the environment and of the user's profiles.
pub(crate) fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(OTTLA);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("OTTLA_") && name != "OTTLA_PORTABLE" {
            command.env_remove(name);
        }
    }
    command
        .env("OTTLA_PROFILE", "")
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

pub(crate) fn ottla(arguments: &[&str]) -> Done {
    ottla_with(arguments, b"")
}

/// The words of `line` as a command against the brokers of `bootstrap`.
pub(crate) fn against(bootstrap: &str, line: &str) -> Command {
    let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
    command.env("OTTLA_BOOTSTRAP", bootstrap);
    command
}

/// Runs `line` against the brokers of `bootstrap`, with `input` on the standard input.
pub(crate) fn run_against(bootstrap: &str, line: &str, input: &str) -> Done {
    finish(against(bootstrap, line).spawn().unwrap(), input.as_bytes())
}

/// Sends a signal to the process with this id.
pub(crate) fn signal(process: u32, signal: Signal) {
    kill_process(Pid::from_raw(process.cast_signed()).unwrap(), signal).unwrap();
}

/// Commands run against the lab's nodes, in the lab's directory.
impl Lab {
    pub(crate) fn client_command(&self, line: &str) -> Command {
        let mut command = against(&self.bootstrap(), line);
        command.current_dir(self.directory.path());
        command
    }

    /// Starts a command and does not wait for it.
    pub(crate) fn background(&self, line: &str) -> Child {
        self.client_command(line).spawn().unwrap()
    }

    /// Runs a command with these environment variables.
    pub(crate) fn try_with(&self, line: &str, variables: &[(&str, &str)], input: &[u8]) -> Done {
        let mut command = self.client_command(line);
        command.envs(variables.iter().copied());
        finish(command.spawn().unwrap(), input)
    }

    pub(crate) fn try_run(&self, line: &str, input: &str) -> Done {
        self.try_with(line, &[], input.as_bytes())
    }

    /// The standard output of a command that must succeed.
    #[track_caller]
    pub(crate) fn run(&self, line: &str, input: &str) -> String {
        let done = self.try_run(line, input);
        assert_eq!(done.code(), 0, "{line}: {}{}", done.stdout(), done.stderr());
        done.stdout()
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --output json"), "")).unwrap()
    }
}
