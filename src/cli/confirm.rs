//! Asks for confirmation before a destructive action.

use std::io::{BufRead, IsTerminal, Write};

use anyhow::{Result, bail};

/// Asks on the terminal whether to delete `what`. A script must pass `--yes` instead.
pub(super) fn deletion_of(what: &str) -> Result<()> {
    ask(&format!("Delete {what}?"), "nothing was deleted")
}

/// Fails if there is no terminal on which to ask for confirmation.
pub(super) fn require_terminal() -> Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!("this needs a confirmation and there is no terminal to ask on: add --yes");
    }
    Ok(())
}

/// Asks a question on the terminal. Fails with `otherwise` unless the answer is yes.
pub(super) fn ask(question: &str, otherwise: &'static str) -> Result<()> {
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
