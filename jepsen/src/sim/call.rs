//! The brokers' calls to the controller and its answers, expressed as the controller's own commands
//! and outcomes.

pub(super) use ottla::controller::command::{
    AlterPartition, AlterReassignments, AssignReplicas, BrokerState, ChangeBroker, CreateTopics,
    DeleteTopics, ElectLeaders, ElectionKind, Heartbeat, NewTopic, Reassignment, RegisterBroker,
    TopicRef,
};
pub(super) use ottla::controller::{Command, Outcome};

/// The party that waits for the outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    /// A broker process, by the number of its call.
    Broker { node: usize, boot: u64, call: u64 },
    /// The controller itself, or a client that ignores the outcome.
    Nobody,
}

/// A command in flight, with its caller.
#[derive(Clone, Debug)]
pub(super) struct Asked {
    pub(super) command: Command,
    pub(super) by: Caller,
}

impl AsRef<Command> for Asked {
    fn as_ref(&self) -> &Command {
        &self.command
    }
}

impl Asked {
    pub(super) fn by_nobody(command: Command) -> Self {
        Self {
            command,
            by: Caller::Nobody,
        }
    }
}
