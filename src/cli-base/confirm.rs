//! Asks for confirmation before a destructive action.

use std::io::{BufRead, IsTerminal, Write};

use anyhow::{Result, bail};

use crate::consequences::{self, Consequence};
use crate::embedded;

// The flag of a command that destroys something only with some arguments. A script needs none.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct Consent {
    /// Do not ask for confirmation if the change destroys something
    #[arg(id = "yes", short = 'y', long = "yes")]
    is_given: bool,
}

impl Consent {
    /// Announces the consequences. If there are any, a person at a terminal has to accept them.
    pub fn obtain(self, consequences: Vec<Consequence>, is_dry_run: bool) -> Result<()> {
        let is_needed = !(consequences.is_empty() || is_dry_run || self.is_given);
        consequences::announce(consequences);
        if is_needed && has_terminal() && std::io::stderr().is_terminal() {
            ask("Make this change?", "nothing was changed")?;
        }
        Ok(())
    }
}

/// The terminal of a node does not belong to the console's user.
fn has_terminal() -> bool {
    !embedded::is_inside_node() && std::io::stdin().is_terminal()
}

/// Asks on the terminal whether to delete `what`. A script must pass `--yes` instead.
pub fn deletion_of(what: &str) -> Result<()> {
    ask(&format!("Delete {what}?"), "nothing was deleted")
}

/// Fails if there is no terminal on which to ask for confirmation.
pub fn require_terminal() -> Result<()> {
    if !has_terminal() {
        bail!("this needs a confirmation and there is no terminal to ask on: add --yes");
    }
    Ok(())
}

/// Asks a question on the terminal. Fails with `otherwise` unless the answer is yes.
pub fn ask(question: &str, otherwise: &'static str) -> Result<()> {
    require_terminal()?;
    let mut stderr = std::io::stderr().lock();
    write!(stderr, "{} [y/N] ", crate::printable_lines(question))?;
    stderr.flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    if !matches!(answer.trim(), "y" | "Y" | "yes") {
        bail!(otherwise);
    }
    Ok(())
}
