//! Runs a command inside a node, for the console.

use std::sync::Arc;

use clap::FromArgMatches as _;
use ottla_cli_base::embedded::{self, Outcome};
use ottla_cli_base::{say, value};
use ottla_client::{Relay, code_of, if_denied, message};
use ottla_encoding::registry::Refusal;
use ottla_wire::error_code::ErrorCode;

use crate::acl::Denied;
use crate::{Cli, definition, run_client_command};

/// Runs a client command inside a node. `arguments` lack the program's name, and `input` is the
/// command's standard input.
pub async fn run_embedded(
    arguments: Vec<String>,
    input: Vec<u8>,
    relay: Arc<dyn Relay>,
) -> Outcome {
    embedded::capture(input, relay, error_of(arguments)).await
}

/// Runs the command, and returns its error.
async fn error_of(arguments: Vec<String>) -> Option<String> {
    let cli = match parse(arguments) {
        Ok(cli) => cli,
        // Keep only the first paragraph, because the rest is about `--help`.
        Err(error) => {
            let text = error.to_string();
            let mut paragraphs = text.trim_start_matches("error: ").split("\n\n");
            return paragraphs.next().map(str::to_owned);
        }
    };
    let error = Box::pin(run_client_command(cli.command)).await.err()?;
    if error.is::<Denied>() {
        return None;
    }
    let code = code_of(&error);
    embedded::note(|facts| {
        facts.lacks_authorizer = code == Some(ErrorCode::SecurityDisabled);
        facts.lacks_registry = Refusal::code_of(&error) == Refusal::DISABLED;
    });
    let message = message(&error);
    Some(format!("{message}{}", if_denied(&message)))
}

fn parse(arguments: Vec<String>) -> Result<Cli, clap::Error> {
    let mut root = definition();
    let words = std::iter::once("ottla".to_owned()).chain(arguments);
    let mut matches = root.try_get_matches_from_mut(words)?;
    for note in value::notes_on_sizes(&root, &matches) {
        say(&note);
    }
    Cli::from_arg_matches_mut(&mut matches)
}
