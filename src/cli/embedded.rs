//! A command that runs inside a node, for the console. Its streams are buffers, and its requests
//! take a relay instead of sockets.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use clap::FromArgMatches as _;
use ottla_client::{ClientError, Relay, if_denied, message};
use ottla_encoding::registry::Refusal;
use ottla_wire::error_code::ErrorCode;

use super::consequences::Consequence;
use super::{Cli, Denied};

/// Messages beyond this number are dropped.
const MESSAGES_MAX: usize = 100;

/// What a command has printed.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Its standard output: one JSON document, or nothing.
    pub report: Vec<u8>,
    /// Lines of its standard error.
    pub messages: Vec<String>,
    /// The error, if the command failed. A failed command may still have a report.
    pub error: Option<String>,
    pub facts: Facts,
}

/// What the console's pages act on, and a command tells people only in sentences.
#[derive(Debug, Default, serde::Serialize)]
pub struct Facts {
    /// The command has failed because the cluster has no authorizer.
    pub(crate) lacks_authorizer: bool,
    /// The command has failed because the schema registry is off.
    pub(crate) lacks_registry: bool,
    /// The named topics that do not exist for this user.
    pub(crate) absent_topics: Vec<String>,
    /// The warnings that records may have been decoded with the wrong schemas.
    pub(crate) doubts_about_schemas: Vec<String>,
    /// The messages of the problems about certificates that have already expired.
    pub(crate) expired_certificates: Vec<String>,
}

/// The streams and the relay that an embedded command uses instead of those of a process.
struct Surroundings {
    relay: Arc<dyn Relay>,
    input: Vec<u8>,
    outcome: RefCell<Outcome>,
    consequences: Rc<RefCell<Vec<Consequence>>>,
}

tokio::task_local! {
    static SURROUNDINGS: Rc<Surroundings>;
    static OUTSIDE_REGISTRY: Option<String>;
}

/// Runs a client command inside a node. `arguments` lack the program's name, and `input` is the
/// command's standard input.
pub async fn run_embedded(
    arguments: Vec<String>,
    input: Vec<u8>,
    relay: Arc<dyn Relay>,
) -> Outcome {
    let surroundings = Rc::new(Surroundings {
        relay,
        input,
        outcome: RefCell::default(),
        consequences: Rc::default(),
    });
    let error = match parse(arguments, &surroundings) {
        Ok(cli) => match SURROUNDINGS
            .scope(
                surroundings.clone(),
                Box::pin(super::run_client_command(cli.command)),
            )
            .await
        {
            Err(error) if error.downcast_ref::<Denied>().is_none() => {
                let facts = &mut surroundings.outcome.borrow_mut().facts;
                let code = error.downcast_ref().and_then(ClientError::code);
                facts.lacks_authorizer = code == Some(ErrorCode::SecurityDisabled);
                facts.lacks_registry = Refusal::code_of(&error) == Refusal::DISABLED;
                let message = message(&error);
                Some(format!("{message}{}", if_denied(&message)))
            }
            _ => None,
        },
        // Keep only the first paragraph, because the rest is about `--help`.
        Err(error) => error
            .to_string()
            .trim_start_matches("error: ")
            .split("\n\n")
            .next()
            .map(str::to_owned),
    };
    Outcome {
        error,
        ..surroundings.outcome.take()
    }
}

fn parse(arguments: Vec<String>, surroundings: &Surroundings) -> Result<Cli, clap::Error> {
    let mut root = super::definition();
    let words = std::iter::once("ottla".to_owned()).chain(arguments);
    let mut matches = root.try_get_matches_from_mut(words)?;
    surroundings.outcome.borrow_mut().messages = super::value::notes_on_sizes(&root, &matches);
    Cli::from_arg_matches_mut(&mut matches)
}

/// Makes an embedded command use the schema registry at `url`, if there is one, instead of the
/// cluster's own.
pub fn with_outside_registry(
    url: Option<String>,
    command: impl Future<Output = Outcome>,
) -> impl Future<Output = Outcome> {
    OUTSIDE_REGISTRY.scope(url, command)
}

pub(super) fn outside_registry() -> Option<String> {
    OUTSIDE_REGISTRY.try_with(Clone::clone).ok()?
}

pub(super) fn is_inside_node() -> bool {
    SURROUNDINGS.try_with(|_| ()).is_ok()
}

/// Returns the relay to the brokers. Like the functions below, it returns `None` if the command is
/// not embedded.
pub(super) fn relay() -> Option<Arc<dyn Relay>> {
    SURROUNDINGS.try_with(|it| it.relay.clone()).ok()
}

/// All of the standard input.
pub(super) fn input() -> Option<Vec<u8>> {
    SURROUNDINGS.try_with(|it| it.input.clone()).ok()
}

pub(super) fn consequences() -> Option<Rc<RefCell<Vec<Consequence>>>> {
    SURROUNDINGS.try_with(|it| it.consequences.clone()).ok()
}

/// Captures a report instead of writing it to the standard output.
pub(super) fn print(report: &impl serde::Serialize) -> Option<serde_json::Result<()>> {
    let keep = |it: &Rc<Surroundings>| {
        serde_json::to_vec(report).map(|json| it.outcome.borrow_mut().report = json)
    };
    SURROUNDINGS.try_with(keep).ok()
}

/// Records a fact for the console. It does nothing if the command is not embedded.
pub(super) fn note(record: impl FnOnce(&mut Facts)) {
    let _ = SURROUNDINGS.try_with(|it| record(&mut it.outcome.borrow_mut().facts));
}

/// Captures a message instead of writing it to the standard error.
pub(super) fn say(message: &str) -> Option<()> {
    let keep = |it: &Rc<Surroundings>| {
        let messages = &mut it.outcome.borrow_mut().messages;
        if messages.len() < MESSAGES_MAX {
            messages.push(message.to_owned());
        }
    };
    SURROUNDINGS.try_with(keep).ok()
}
