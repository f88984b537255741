//! Tells the brokers that have stalled from those that are down or starting. The metadata show all
//! three as fenced. Pure: it uses no I/O and no clock.
//!
//! A broker has *stalled* while its heartbeats ask for a fence after its start. Only the list of
//! problems uses this. A new controller learns it from the next heartbeat.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_metadata::BrokerId;
use ottla_storage::time::MonoMillis;

use crate::command::Heartbeat;

/// The brokers that cannot serve, by their own account.
#[derive(Debug, Default)]
pub struct Stalls(BTreeMap<BrokerId, State>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The broker has registered, and asks to stay fenced until it is ready.
    Starting,
    /// The broker's last heartbeat arrived at this time.
    Stalled(MonoMillis),
}

impl Stalls {
    /// Notes a registration that the controller has accepted.
    pub fn note_registration(&mut self, broker: BrokerId) {
        self.0.insert(broker, State::Starting);
    }

    /// Notes a heartbeat that the controller has accepted.
    pub fn note_heartbeat(&mut self, now: MonoMillis, heartbeat: &Heartbeat) {
        if !heartbeat.asks_to_step_aside() {
            self.0.remove(&heartbeat.broker);
        } else if self.0.get(&heartbeat.broker) != Some(&State::Starting) {
            self.0.insert(heartbeat.broker, State::Stalled(now));
        }
    }

    /// Whether `broker` has stalled. One that has been silent for a `session` is down.
    pub fn has_stalled(&self, now: MonoMillis, session: Duration, broker: BrokerId) -> bool {
        matches!(self.0.get(&broker), Some(State::Stalled(at)) if now.since(*at) < session)
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::{BrokerEpoch, ImageVersion};

    use super::*;

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Registers,
        Serves,
        AsksForFence,
        Stops,
        IsSilentForSession,
    }

    #[test]
    fn only_a_broker_that_has_started_and_still_asks_for_a_fence_has_stalled() {
        use Step::{AsksForFence, IsSilentForSession, Registers, Serves, Stops};
        let session = Duration::from_secs(9);
        let broker = BrokerId::from_wire(1).unwrap();
        let heartbeat = |wants_fence, wants_shut_down| Heartbeat {
            broker,
            epoch: BrokerEpoch::from_wire(1).unwrap(),
            applied: ImageVersion::default(),
            wants_fence,
            wants_shut_down,
            offline_directories: Vec::new(),
        };
        let cases: [(&[Step], bool); 8] = [
            (&[Registers, Serves, AsksForFence], true),
            // The broker has registered with an earlier controller.
            (&[AsksForFence], true),
            (&[AsksForFence, IsSilentForSession, AsksForFence], true),
            (&[AsksForFence, IsSilentForSession], false),
            (&[AsksForFence, Serves], false),
            (&[AsksForFence, Stops], false),
            (&[AsksForFence, Registers], false),
            (&[Registers, AsksForFence, AsksForFence], false),
        ];
        for (steps, expected) in cases {
            let mut stalls = Stalls::default();
            let mut now = MonoMillis::ZERO;
            for step in steps {
                match step {
                    Registers => stalls.note_registration(broker),
                    Serves => stalls.note_heartbeat(now, &heartbeat(false, false)),
                    AsksForFence => stalls.note_heartbeat(now, &heartbeat(true, false)),
                    Stops => stalls.note_heartbeat(now, &heartbeat(true, true)),
                    IsSilentForSession => now = now.saturating_add(session),
                }
            }
            let has_stalled = stalls.has_stalled(now, session, broker);
            assert_eq!(has_stalled, expected, "{steps:?}");
        }
    }
}
