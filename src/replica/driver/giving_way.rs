//! The driver's part when its broker gives way, and when it has been replaced before its metadata
//! show that (decision 0014).

use ottla_storage::time::MonoMillis;
use tokio::sync::mpsc;

use super::super::core::effect;
use super::{AssignedRole, Driver};

/// A broker that gives way waits until all clones of this guard have been dropped. Nothing is ever
/// sent through it.
pub(crate) type WaitGuard = mpsc::Sender<()>;

impl Driver {
    /// Tells the state machine whether the leaders in this replica's directory give way. Every write
    /// is followed by this check, because the write itself may have hung.
    pub(super) fn check_giving_way(&mut self, now: MonoMillis) {
        let home = || self.replica.upgrade()?.directory();
        let is_giving_way = self.directories.is_giving_way(home);
        if is_giving_way != self.core.is_giving_way() {
            self.run_state_machine(now, effect::Event::GiveWay(is_giving_way));
        }
    }

    /// Lets the broker go on once the followers have caught up. After the replacement, refuses the
    /// requests that wait for the disk.
    pub(super) fn finish_giving_way(&mut self) {
        self.giving_way.take_if(|_| !self.core.waits_to_give_way());
        if self.is_deposed() {
            self.refuse_waiting_requests();
        }
    }

    /// Whether the metadata make this replica the leader, but it knows that it has been replaced.
    pub(super) fn is_deposed(&self) -> bool {
        match &self.pending_role {
            Some(AssignedRole::Lead(leadership)) => {
                self.core.is_deposed_in(leadership.leader_epoch)
            }
            Some(AssignedRole::Follow(_)) | None => self.core.is_deposed(),
        }
    }
}
