//! A command that runs inside a node, for the console. Its streams are buffers, and its requests
//! take a relay instead of sockets.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use ottla_client::Relay;

use crate::consequences::Consequence;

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
    pub lacks_authorizer: bool,
    /// The command has failed because the schema registry is off.
    pub lacks_registry: bool,
    /// The named topics that do not exist for this user.
    pub absent_topics: Vec<String>,
    /// The warnings that records may have been decoded with the wrong schemas.
    pub doubts_about_schemas: Vec<String>,
    /// The messages of the problems about certificates that have already expired.
    pub expired_certificates: Vec<String>,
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

/// Runs `command` with buffers for its streams, and with a relay to the brokers. The command returns
/// its error, if it fails.
pub async fn capture(
    input: Vec<u8>,
    relay: Arc<dyn Relay>,
    command: impl Future<Output = Option<String>>,
) -> Outcome {
    let surroundings = Rc::new(Surroundings {
        relay,
        input,
        outcome: RefCell::default(),
        consequences: Rc::default(),
    });
    let error = SURROUNDINGS.scope(surroundings.clone(), command).await;
    Outcome {
        error,
        ..surroundings.outcome.take()
    }
}

/// Makes an embedded command use the schema registry at `url`, if there is one, instead of the
/// cluster's own.
pub fn with_outside_registry(
    url: Option<String>,
    command: impl Future<Output = Outcome>,
) -> impl Future<Output = Outcome> {
    OUTSIDE_REGISTRY.scope(url, command)
}

pub(crate) fn outside_registry() -> Option<String> {
    OUTSIDE_REGISTRY.try_with(Clone::clone).ok()?
}

pub fn is_inside_node() -> bool {
    SURROUNDINGS.try_with(|_| ()).is_ok()
}

/// Returns the relay to the brokers. Like the functions below, it returns `None` if the command is
/// not embedded.
pub(crate) fn relay() -> Option<Arc<dyn Relay>> {
    SURROUNDINGS.try_with(|it| it.relay.clone()).ok()
}

/// All of the standard input.
pub fn input() -> Option<Vec<u8>> {
    SURROUNDINGS.try_with(|it| it.input.clone()).ok()
}

pub(crate) fn consequences() -> Option<Rc<RefCell<Vec<Consequence>>>> {
    SURROUNDINGS.try_with(|it| it.consequences.clone()).ok()
}

/// Captures a report instead of writing it to the standard output.
pub(crate) fn print(report: &impl serde::Serialize) -> Option<serde_json::Result<()>> {
    let keep = |it: &Rc<Surroundings>| {
        serde_json::to_vec(report).map(|json| it.outcome.borrow_mut().report = json)
    };
    SURROUNDINGS.try_with(keep).ok()
}

/// Records a fact for the console. It does nothing if the command is not embedded.
pub fn note(record: impl FnOnce(&mut Facts)) {
    let _ = SURROUNDINGS.try_with(|it| record(&mut it.outcome.borrow_mut().facts));
}

/// Captures a message instead of writing it to the standard error.
pub(crate) fn say(message: &str) -> Option<()> {
    let keep = |it: &Rc<Surroundings>| {
        let messages = &mut it.outcome.borrow_mut().messages;
        if messages.len() < MESSAGES_MAX {
            messages.push(message.to_owned());
        }
    };
    SURROUNDINGS.try_with(keep).ok()
}
