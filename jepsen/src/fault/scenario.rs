//! The named scenarios: the steps of each one, and the events that a run of it needs to be
//! conclusive.

use super::plan::{Absence, Build, Disk, Draft, Fault, Role, Step, Traffic, Who};
use crate::lossy::HANGS_AT;
use crate::relay::Order;

/// The name of the random mix of scenarios.
pub const RANDOM: &str = "random";

/// The events that a run counts, by their names in reports.
pub mod met {
    /// Another node became the leader of a partition.
    pub(crate) const LEADER_CHANGE: &str = "leader changes";
    /// Another node became the controller.
    pub(crate) const CONTROLLER_CHANGE: &str = "controller changes";
    /// A replica fell out of sync.
    pub(crate) const ISR_SHRINK: &str = "replicas out of sync";
    /// A replica rejoined the ISR.
    pub(crate) const ISR_GROWTH: &str = "replicas back in sync";
    /// A follower dropped records that its leader did not have.
    pub(crate) const TRUNCATION: &str = "truncations";
    /// A node was killed, or lost its power.
    pub(crate) const DEATH: &str = "deaths";
    /// A node died while it led or followed a partition with a produce request in flight, or just
    /// after it began the work that the kill waited for.
    pub(crate) const AIMED_DEATH: &str = "deaths with work under way";
    /// A scenario ended early, because the node that it was to kill got no work.
    pub(crate) const KILL_LEFT_OUT: &str = "kills left out for lack of work";
    /// A node went from an older release to the build under test.
    pub(crate) const UPGRADE: &str = "upgraded nodes";
    /// A decommissioned node has left the cluster.
    pub(crate) const DECOMMISSION: &str = "decommissioned nodes";
    /// A replica has moved to another directory of its node.
    pub(crate) const DIRECTORY_MOVE: &str = "moves between directories";
    /// A node died while a produce request had no answer yet.
    pub(crate) const DEATH_AT_WORK: &str = "deaths with a produce under way";
    /// A produce request of unknown outcome whose records were found in the log.
    pub(crate) const UNCLEAR_AND_WRITTEN: &str = "unclear and written";
    /// A node lost its power.
    pub(crate) const POWER_CUT: &str = "power cuts";
    /// A node came back without its data.
    pub(crate) const NEW_DISK: &str = "new disks";
    /// A node started without a disk that held logs of the workload.
    pub(crate) const MISSING_DISK: &str = "starts without a disk";
    /// A file got a flipped bit or a zeroed sector, or was shortened or removed.
    pub(crate) const DAMAGED_FILE: &str = "damaged files";
    /// A scrub found all logs of a node intact after its files had been damaged.
    pub(crate) const CLEAN_SCRUB: &str = "clean scrubs after damage";
    /// A node came back with an older copy of its data.
    pub(crate) const OLDER_DIRECTORY: &str = "older directories";
    /// Partitions were told to move.
    pub(crate) const MOVE: &str = "moves";
    /// A wall clock was set wrong.
    pub(crate) const CLOCK_JUMP: &str = "jumps of a wall clock";
    /// A packet between two nodes was dropped. Packets on cut links do not count.
    pub(crate) const LOST_PACKET: &str = "lost packets";
    /// A packet between two nodes went through the slow queue.
    pub(crate) const LATE_PACKET: &str = "late packets";
    /// A broker sent the controller something other than a heartbeat.
    pub(crate) const CALL: &str = "calls to the controller";
    /// Such a call, or its answer, did not arrive.
    pub(crate) const LOST_CALL: &str = "lost calls";
    /// Such a call arrived a second time, late.
    pub(crate) const REPEATED_CALL: &str = "repeated calls";
    /// A node was stopped between two steps of its work on a file.
    pub(crate) const HALF_DONE: &str = "files left half done";
    /// A full disk refused a write.
    pub(crate) const NO_SPACE: &str = "writes without space";
    /// A node died while two of its directories had the whole log of a replica.
    pub(crate) const TWIN: &str = "logs left in two directories";
    /// A leader was asked where its epoch ends.
    pub(crate) const EPOCH_CHECKED: &str = "leader epochs checked";
    /// An entry of the metadata log was checked.
    pub(crate) const ENTRY_CHECKED: &str = "metadata entries checked";
    /// A replica that is eligible to lead showed that it has all committed records.
    pub(crate) const REPLICA_CHECKED: &str = "log ends checked";
    /// An idle partition acknowledged a record while the faults went on.
    pub(crate) const IDLE_RECORD: &str = "records for idle partitions";
    /// An idle partition had a leader and all its replicas in sync after the faults.
    pub(crate) const IDLE_IN_SYNC: &str = "idle partitions in sync";
}

/// A scenario: steps that are drawn anew until the run is over.
#[derive(Debug)]
pub struct Scenario {
    /// The name on the command line and in reports.
    pub name: &'static str,
    /// What it does, in a sentence.
    pub about: &'static str,
    /// The kinds of faults that it needs.
    pub faults: &'static [Fault],
    /// The events without which a run is inconclusive.
    pub must_meet: &'static [&'static str],
    /// The smallest number of nodes that it needs.
    pub nodes_min: usize,
    /// Whether one more node joins for a while.
    pub needs_a_spare: bool,
    /// Whether producers are answered only after a sync on every in-sync replica.
    pub flushes_on_ack: bool,
    /// Whether it is a part of the mix.
    pub is_mixed: bool,
    /// Its relative frequency in the mix.
    pub weight: usize,
    pub(super) draw: fn(&mut Draft<'_>),
}

impl Scenario {
    /// Whether it loses or delays single packets, which needs network namespaces.
    pub fn needs_root(&self) -> bool {
        let needs = |fault: &Fault| matches!(fault, Fault::Loss | Fault::Delay);
        self.faults.iter().any(needs)
    }
}

const A: Who = Who::At(0);
const B: Who = Who::At(1);
const OTHERS: Who = Who::AllBut(0);

/// The values that most scenarios share.
const DEFAULT: Scenario = Scenario {
    name: "",
    about: "",
    faults: &[Fault::Kill],
    must_meet: &[met::LEADER_CHANGE],
    nodes_min: 3,
    needs_a_spare: false,
    flushes_on_ack: false,
    is_mixed: true,
    weight: 1,
    draw: kill,
};

/// All scenarios.
pub const ALL: &[Scenario] = &[
    Scenario {
        name: "kill",
        about: "a leader, the controller or any node is killed while it works",
        must_meet: &[met::DEATH_AT_WORK],
        nodes_min: 1,
        draw: kill,
        ..DEFAULT
    },
    Scenario {
        name: "all-down",
        about: "all nodes are killed at once and start one after the other",
        must_meet: &[met::DEATH_AT_WORK],
        nodes_min: 1,
        draw: all_down,
        ..DEFAULT
    },
    Scenario {
        name: "double-failover",
        about: "a leader is killed, then its successor, as soon as or before the first one is back",
        must_meet: &[met::LEADER_CHANGE, met::DEATH_AT_WORK],
        draw: double_failover,
        ..DEFAULT
    },
    Scenario {
        name: "zombie-leader",
        about: "a leader with requests in its sockets sleeps until it is replaced, and wakes up",
        faults: &[Fault::Pause],
        draw: zombie_leader,
        ..DEFAULT
    },
    Scenario {
        name: "isolated-node",
        about: "a leader, the controller or any node is cut off from all others, often in one direction only",
        faults: &[Fault::Cut],
        draw: isolated_node,
        ..DEFAULT
    },
    Scenario {
        name: "old-controller",
        about: "the controller is cut off until the others have another one; clients ask them first, and then it",
        faults: &[Fault::Cut],
        must_meet: &[met::CONTROLLER_CHANGE],
        weight: 3,
        draw: old_controller,
        ..DEFAULT
    },
    Scenario {
        name: "one-link",
        about: "a leader and one follower do not hear each other, often in one direction only; the leader may die meanwhile",
        faults: &[Fault::Cut, Fault::Kill],
        must_meet: &[met::ISR_SHRINK],
        draw: one_link,
        ..DEFAULT
    },
    Scenario {
        name: "link-to-the-controller",
        about: "a leader that has to change its in-sync set and the controller do not hear each other",
        faults: &[Fault::Cut, Fault::Pause, Fault::Kill],
        must_meet: &[met::ISR_SHRINK],
        draw: link_to_the_controller,
        ..DEFAULT
    },
    Scenario {
        name: "bridge",
        about: "two halves hear one node, and not each other",
        faults: &[Fault::Cut],
        must_meet: &[met::ISR_SHRINK],
        draw: bridge,
        ..DEFAULT
    },
    Scenario {
        name: "flapping",
        about: "a leader is cut off again and again for about as long as its session lasts",
        faults: &[Fault::Cut],
        draw: flapping,
        ..DEFAULT
    },
    Scenario {
        name: "logs-that-part",
        about: "a deposed leader comes back with records of its own, may die while it drops them, and its successor dies",
        faults: &[Fault::Cut, Fault::Kill],
        must_meet: &[met::LEADER_CHANGE, met::TRUNCATION],
        weight: 2,
        draw: logs_that_part,
        ..DEFAULT
    },
    Scenario {
        name: "chained-failovers",
        about: "leaders die one after the other while their followers fetch only now and then",
        faults: &[Fault::Cut, Fault::Kill],
        must_meet: &[met::LEADER_CHANGE, met::DEATH_AT_WORK],
        weight: 4,
        draw: chained_failovers,
        ..DEFAULT
    },
    Scenario {
        name: "late-high-watermark",
        about: "a leader dies before its successor hears what is committed, and the successor while a follower catches up",
        faults: &[Fault::Cut, Fault::Delay, Fault::Kill],
        must_meet: &[met::LEADER_CHANGE, met::ISR_SHRINK],
        weight: 2,
        draw: late_high_watermark,
        ..DEFAULT
    },
    Scenario {
        name: "last-replica-standing",
        about: "followers can't fetch until their leader is alone in sync, and then it loses its power",
        faults: &[Fault::Cut, Fault::Power],
        must_meet: &[met::ISR_SHRINK, met::POWER_CUT],
        draw: last_replica_standing,
        ..DEFAULT
    },
    Scenario {
        name: "last-out-first-in",
        about: "a leader alone in sync loses its power, and is back before the follower that has everything",
        faults: &[Fault::Cut, Fault::Power, Fault::Maintenance],
        must_meet: &[met::ISR_SHRINK, met::POWER_CUT],
        draw: last_out_first_in,
        ..DEFAULT
    },
    Scenario {
        name: "quick-return",
        about: "a leader or follower loses its power and is back before anybody misses it; then the leader dies",
        faults: &[Fault::Power, Fault::Kill],
        must_meet: &[met::POWER_CUT],
        draw: quick_return,
        ..DEFAULT
    },
    Scenario {
        name: "late-isr-change",
        about: "a leader's request to let a follower in is held up, and arrives when that is down, or back after a power cut",
        faults: &[Fault::Calls, Fault::Cut, Fault::Kill, Fault::Power],
        must_meet: &[met::LOST_CALL, met::ISR_SHRINK],
        weight: 2,
        draw: late_isr_change,
        ..DEFAULT
    },
    Scenario {
        name: "late-shrink",
        about: "a leader's request to drop a follower from the in-sync set is held up; the leader may die meanwhile",
        faults: &[Fault::Calls, Fault::Cut, Fault::Kill],
        must_meet: &[met::LOST_CALL],
        weight: 2,
        draw: late_shrink,
        ..DEFAULT
    },
    Scenario {
        name: "lost-answers",
        about: "the controller registers a node and lets it into in-sync sets, and its answers get lost",
        faults: &[Fault::Calls, Fault::Kill],
        must_meet: &[met::LOST_CALL],
        draw: lost_answers,
        ..DEFAULT
    },
    Scenario {
        name: "repeated-calls",
        about: "old registrations and changes of in-sync sets reach the controller again when they are wrong",
        faults: &[Fault::Calls, Fault::Cut, Fault::Kill],
        must_meet: &[met::REPEATED_CALL, met::ISR_SHRINK],
        weight: 2,
        draw: repeated_calls,
        ..DEFAULT
    },
    Scenario {
        name: "half-done-files",
        about: "a node dies in the middle of a segment roll, a compaction's swap, a checkpoint or a snapshot",
        faults: &[Fault::Disk, Fault::Kill, Fault::Power],
        must_meet: &[met::HALF_DONE],
        weight: 2,
        draw: half_done_files,
        ..DEFAULT
    },
    Scenario {
        name: "full-disk",
        about: "the disk of a leader, the controller or any node has no space for a while",
        faults: &[Fault::Disk],
        must_meet: &[met::NO_SPACE],
        draw: full_disk,
        ..DEFAULT
    },
    Scenario {
        name: "power-loss",
        about: "all nodes lose their power at once, with a sync before each answer to a producer",
        faults: &[Fault::Power],
        must_meet: &[met::POWER_CUT, met::DEATH_AT_WORK],
        nodes_min: 1,
        flushes_on_ack: true,
        is_mixed: false,
        draw: power_loss,
        ..DEFAULT
    },
    Scenario {
        name: "hanging-disk",
        about: "syncs of one node do not come back for a while, or until it loses its power",
        faults: &[Fault::Disk, Fault::Power],
        must_meet: &[met::ISR_SHRINK],
        draw: hanging_disk,
        ..DEFAULT
    },
    Scenario {
        name: "disk-hiccup",
        about: "syncs of a leader hang for some seconds, on one of its disks or on both, and nothing else fails",
        faults: &[Fault::Disk],
        draw: disk_hiccup,
        ..DEFAULT
    },
    Scenario {
        name: "failing-disk",
        about: "syncs of one node fail; it comes back with a disk that works",
        faults: &[Fault::Disk, Fault::Power],
        must_meet: &[met::POWER_CUT],
        draw: failing_disk,
        ..DEFAULT
    },
    Scenario {
        name: "rolling-restart",
        about: "the nodes stop in order and start again one after the other; some are killed while they stop",
        faults: &[Fault::Maintenance, Fault::Kill],
        draw: rolling_restart,
        ..DEFAULT
    },
    Scenario {
        name: "follower-restart",
        about: "a follower stops in order and starts again",
        faults: &[Fault::Maintenance],
        must_meet: &[met::ISR_SHRINK],
        is_mixed: false,
        draw: follower_restart,
        ..DEFAULT
    },
    Scenario {
        name: "rolling-upgrade",
        about: "the nodes go back to an older release and forward again one after the other; some are killed while releases are mixed",
        faults: &[Fault::Upgrade, Fault::Maintenance, Fault::Kill],
        must_meet: &[met::UPGRADE, met::DEATH, met::LEADER_CHANGE],
        draw: rolling_upgrade,
        ..DEFAULT
    },
    Scenario {
        name: "decommission",
        about: "a new node joins, and an old one leaves while any node dies; it comes back with an empty disk, and the new one leaves",
        faults: &[Fault::Move, Fault::Maintenance, Fault::Kill],
        must_meet: &[met::DECOMMISSION, met::DEATH, met::LEADER_CHANGE],
        needs_a_spare: true,
        draw: decommission,
        ..DEFAULT
    },
    Scenario {
        name: "replaced-node",
        about: "a node comes back under its id with an empty disk",
        faults: &[Fault::Maintenance, Fault::Kill],
        must_meet: &[met::NEW_DISK],
        draw: replaced_node,
        ..DEFAULT
    },
    Scenario {
        name: "missing-disk",
        about: "one node runs without its second disk for a while, also after all nodes have stopped or died",
        faults: &[Fault::Maintenance, Fault::Move, Fault::Kill],
        must_meet: &[met::MISSING_DISK],
        draw: missing_disk,
        ..DEFAULT
    },
    Scenario {
        name: "missing-disks",
        about: "all nodes, or all but one, stop or die, run without their second disks for a while, and get them back",
        faults: &[Fault::Maintenance, Fault::Move, Fault::Kill],
        must_meet: &[met::MISSING_DISK],
        weight: 2,
        draw: missing_disks,
        ..DEFAULT
    },
    Scenario {
        name: "damaged-files",
        about: "a node comes back with flipped bits, zeroed sectors, and shortened or lost files",
        faults: &[Fault::Damage, Fault::Kill],
        must_meet: &[met::DAMAGED_FILE, met::CLEAN_SCRUB],
        draw: damaged_files,
        ..DEFAULT
    },
    Scenario {
        name: "older-directory",
        about: "a node comes back with an older copy of its data, as after a restored snapshot",
        faults: &[Fault::Damage, Fault::Kill],
        must_meet: &[met::OLDER_DIRECTORY],
        draw: older_directory,
        ..DEFAULT
    },
    Scenario {
        name: "moves",
        about: "partitions get other replicas, or one fewer, while leaders, targets or the controller die, and go back",
        faults: &[Fault::Move, Fault::Kill],
        must_meet: &[met::MOVE, met::LEADER_CHANGE],
        weight: 2,
        draw: moves,
        ..DEFAULT
    },
    Scenario {
        name: "moves-and-power-loss",
        about: "all nodes lose their power during or just after a move, with a sync before each answer to a producer",
        faults: &[Fault::Move, Fault::Power],
        must_meet: &[met::MOVE, met::POWER_CUT],
        flushes_on_ack: true,
        is_mixed: false,
        draw: moves_and_power_loss,
        ..DEFAULT
    },
    Scenario {
        name: "directory-moves",
        about: "replicas move to another directory of their node, which dies in the middle of it",
        faults: &[
            Fault::Move,
            Fault::Pause,
            Fault::Disk,
            Fault::Kill,
            Fault::Power,
        ],
        must_meet: &[met::DIRECTORY_MOVE, met::HALF_DONE, met::TWIN],
        draw: directory_moves,
        ..DEFAULT
    },
    Scenario {
        name: "lossy-links",
        about: "some packets between all nodes get lost, so that what arrives is late",
        faults: &[Fault::Loss],
        must_meet: &[met::LOST_PACKET],
        draw: lossy_links,
        ..DEFAULT
    },
    Scenario {
        name: "slow-links",
        about: "packets between some nodes come late and out of order",
        faults: &[Fault::Delay],
        must_meet: &[met::LATE_PACKET],
        draw: slow_links,
        ..DEFAULT
    },
    Scenario {
        name: "jumping-clocks",
        about: "the wall clock of a leader, the controller or any node jumps ahead or back, and is right again",
        faults: &[Fault::Clock],
        must_meet: &[met::CLOCK_JUMP],
        nodes_min: 1,
        draw: jumping_clocks,
        ..DEFAULT
    },
    Scenario {
        name: "clients-cut-off",
        about: "clients and a leader do not hear each other, while the nodes do",
        faults: &[Fault::Loss],
        must_meet: &[met::UNCLEAR_AND_WRITTEN],
        nodes_min: 1,
        draw: clients_cut_off,
        ..DEFAULT
    },
];

/// Picks the role of a fault's target. It is most often a leader, because clients notice that most.
fn important(draft: &mut Draft<'_>) -> Role {
    match draft.rng.below(4) {
        0 => Role::Controller,
        1 => Role::Any,
        _ => Role::Leader(draft.key()),
    }
}

fn kill(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::Order([role, Role::Any]));
    draft.step(Step::AwaitProduce(0)).step(Step::Kill(A));
    draft.wait(0, 2500);
}

fn all_down(draft: &mut Draft<'_>) {
    draft.step(Step::Order([Role::Any, Role::Any]));
    draft.step(Step::AwaitProduce(0)).step(Step::Kill(Who::All));
    for place in 0..draft.shape.nodes {
        draft.wait(0, 700).step(Step::Start(Who::At(place)));
    }
    draft.wait(500, 2000);
}

fn double_failover(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::Order([Role::Leader(key), Role::Any]));
    draft.step(Step::AwaitProduce(0)).step(Step::Kill(A));
    draft.wait(50, 1500);
    if draft.rng.chance(70) {
        draft.step(Step::Start(Who::All)).wait(0, 1000);
    }
    draft.step(Step::Order([Role::Leader(key), Role::Any]));
    draft.step(Step::AwaitProduce(0)).step(Step::Kill(A));
    draft.wait(0, 1000).step(Step::Start(Who::All));
    draft.wait(500, 1500);
}

fn zombie_leader(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::Order([Role::Leader(key), Role::Any]));
    draft.step(Step::AwaitProduce(0)).step(Step::Pause(A));
    draft.wait_sessions(90, 230).step(Step::Resume(A));
    draft.wait(200, 1000);
}

fn isolated_node(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::Order([role, Role::Any]));
    draft.cut(A, OTHERS, Traffic::Everything);
    draft.wait_sessions(25, 250);
}

fn old_controller(draft: &mut Draft<'_>) {
    draft.step(Step::Order([Role::Controller, Role::Any]));
    // A change that the old controller cannot commit would keep it from answering any other
    // request.
    draft.step(Step::Avoid(A)).wait(50, 150);
    draft.cut_both_ways(A, OTHERS);
    draft.wait_sessions(40, 80).step(Step::AskTheAvoided);
    draft.wait_sessions(60, 200);
}

fn one_link(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::Order([Role::Leader(key), Role::Follower(key)]));
    let traffic = if draft.rng.chance(30) {
        Traffic::Records
    } else {
        Traffic::Everything
    };
    draft.cut(A, B, traffic).wait_sessions(40, 180);
    if draft.rng.chance(50) {
        draft.step(Step::AwaitProduce(0)).step(Step::Kill(A));
        draft.wait(300, 1500);
    }
}

fn link_to_the_controller(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::Order([Role::Leader(key), Role::Controller]));
    // The third node falls behind, so the leader has to ask for an ISR change.
    draft.step(Step::Pause(Who::At(2)));
    draft.wait_sessions(50, 95).cut(A, B, Traffic::Everything);
    draft.step(Step::AwaitLine(0, ASKS_FOR_ISR)).wait(0, 400);
    match draft.rng.below(3) {
        0 => draft.step(Step::Kill(A)),
        1 => draft.step(Step::Resume(Who::At(2))),
        _ => draft.step(Step::HealLinks),
    };
    draft.wait(100, 2000);
}

/// The text that a leader logs when it asks the controller for ISR changes.
pub(super) const ASKS_FOR_ISR: &str = "asks for other in-sync sets";
/// The text that a node logs once the controller has registered its process.
pub(super) const REGISTERED: &str = "registered with the controller";
/// The text that a follower logs when it has truncated its log.
pub(super) const TRUNCATES: &str = "truncated the log";

fn bridge(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::Order([Role::Any, role]));
    // The first node stays connected to all. The others are assigned alternately to two groups that
    // are cut off from each other.
    for one in 1..draft.shape.nodes {
        for other in (one + 1..draft.shape.nodes).step_by(2) {
            let one = Who::At(one);
            let other = Who::At(other);
            draft.step(Step::Cut(one, other, Traffic::Everything));
            draft.step(Step::Cut(other, one, Traffic::Everything));
        }
    }
    draft.wait_sessions(110, 250);
}

fn flapping(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::Order([role, Role::Any]));
    for _ in 0..2 + draft.rng.below(3) {
        draft.cut(A, OTHERS, Traffic::Everything);
        draft.wait_sessions(80, 120).step(Step::HealLinks);
        draft.wait(20, 400);
    }
}

fn logs_that_part(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::Order([Role::Leader(key), Role::Any]));
    draft.cut_both_ways(A, OTHERS);
    draft.wait_sessions(110, 170).step(Step::HealLinks);
    if draft.rng.chance(40) {
        // Kill the node while it is still rearranging its files after the truncation.
        draft
            .step(Step::AwaitLine(0, TRUNCATES))
            .step(Step::Kill(A));
        draft.wait(0, 500).step(Step::Start(A));
    }
    draft.wait(0, 500);
    draft.step(Step::Order([Role::Leader(key), Role::Any]));
    draft.step(Step::AwaitProduce(0)).step(Step::Kill(A));
    draft.wait(0, 1500);
}

/// All failovers happen before a lagging follower leaves the ISR, so any follower may be elected.
fn chained_failovers(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::AwaitWhole).step(Step::SpreadLeaders);
    for _ in 0..3 + draft.rng.below(3) {
        draft.step(Step::Order([Role::Leader(key), Role::Follower(key)]));
        // One follower falls behind the other.
        draft.step(Step::Cut(Who::All, B, Traffic::Records));
        draft.wait(10, 300);
        if draft.rng.chance(50) {
            draft.step(Step::HealLinks);
            draft.step(Step::Cut(Who::All, Who::At(2), Traffic::Records));
            // The first follower may catch up. The other then has records without knowing that they
            // are committed.
            draft.wait(0, 700);
        }
        draft.step(Step::AwaitProduce(0)).step(Step::Kill(A));
        // Restart the node at once. The quorum needs it, and it is no longer in the ISR.
        draft.step(Step::Start(A)).wait(100, 600);
    }
    draft.step(Step::HealLinks).wait(0, 500);
}

fn late_high_watermark(draft: &mut Draft<'_>) {
    let key = draft.key();
    let late = Who::At(2);
    draft.step(Step::AwaitWhole);
    draft.step(Step::Order([Role::Leader(key), Role::Follower(key)]));
    // Nothing is committed until `late` leaves the ISR, and then everything is committed at once.
    draft.step(Step::Cut(A, late, Traffic::Records));
    draft.wait_sessions(75, 90);
    draft.step(Step::Cut(A, B, Traffic::Records));
    draft.step(Step::AwaitLine(0, ASKS_FOR_ISR)).wait(20, 100);
    draft.step(Step::Delay(B, late, 100));
    draft.step(Step::Kill(A)).step(Step::Start(A));
    draft.step(Step::AwaitLine(1, ASKS_FOR_ISR)).wait(0, 100);
    draft.step(Step::Kill(B)).wait(300, 1500);
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

fn last_replica_standing(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::AwaitWhole);
    draft.step(Step::Order([Role::Leader(key), Role::Any]));
    draft.step(Step::Cut(OTHERS, A, Traffic::Records));
    draft.wait_sessions(130, 200).step(Step::PowerCut(A));
    draft.wait(100, 1500).step(Step::HealLinks).wait(0, 2000);
}

fn last_out_first_in(draft: &mut Draft<'_>) {
    let key = draft.key();
    let last = B;
    let other = Who::At(2);
    // The marker of an earlier clean stop must not make a later crash look clean.
    draft.step(Step::Stop(Who::All)).step(Step::Start(Who::All));
    draft.step(Step::AwaitWhole);
    draft.step(Step::Order([Role::Leader(key), Role::Follower(key)]));
    draft.step(Step::Cut(other, A, Traffic::Records));
    draft.wait_sessions(150, 180);
    draft.step(Step::Cut(last, A, Traffic::Records));
    draft.wait_sessions(150, 180);
    // `last` stops cleanly, so it is known to have lost nothing.
    draft.step(Step::Stop(last)).step(Step::PowerCut(A));
    // The third node keeps running, because it may now have the only copy of partitions that other
    // nodes lead.
    draft.step(Step::HealLinks).step(Step::Start(A));
    draft.wait(500, 2500).step(Step::Start(last));
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

fn quick_return(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::AwaitWhole);
    draft.step(Step::Order([Role::Leader(key), Role::Follower(key)]));
    let returns = if draft.rng.chance(50) { A } else { B };
    draft.step(Step::AwaitProduce(0));
    draft
        .step(Step::PowerCut(returns))
        .step(Step::Start(returns));
    if draft.rng.chance(60) {
        draft.wait(0, 600);
        // A killed leader keeps its page cache, so no acknowledged record may be lost.
        draft.step(Step::Order([Role::Leader(key), Role::Any]));
        draft.step(Step::Kill(A)).wait(300, 2000);
    }
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

/// Orders the nodes so that `B` is a follower whose leader is not the controller, because a node's
/// calls to itself bypass the relay.
fn follower_of_a_remote_leader(draft: &mut Draft<'_>) {
    draft.step(Step::AwaitWhole).step(Step::SpreadLeaders);
    draft.step(Step::Order([Role::Controller, Role::Any]));
}

fn late_isr_change(draft: &mut Draft<'_>) {
    for is_back in [false, true] {
        follower_of_a_remote_leader(draft);
        draft
            .step(Step::Kill(B))
            .step(Step::Calls(Order::HoldIsrChanges));
        draft
            .step(Step::Start(B))
            .step(Step::AwaitLine(2, ASKS_FOR_ISR));
        draft.wait(100, 300).step(Step::PowerCut(B));
        if is_back {
            // The cut keeps `B` from fetching the records that it lost.
            draft.step(Step::Cut(B, Who::All, Traffic::Records));
            draft
                .step(Step::Start(B))
                .step(Step::AwaitLine(1, REGISTERED));
        }
        draft.wait(300, 600).step(Step::Calls(Order::Pass));
        draft.wait(400, 700).step(Step::Mend);
    }
    draft.step(Step::AwaitWhole);
}

fn late_shrink(draft: &mut Draft<'_>) {
    follower_of_a_remote_leader(draft);
    draft.step(Step::Calls(Order::HoldIsrChanges));
    draft.step(Step::Cut(B, Who::All, Traffic::Records));
    draft.step(Step::AwaitLine(2, ASKS_FOR_ISR)).wait(300, 900);
    if draft.rng.chance(50) {
        draft.step(Step::Kill(Who::At(2))).wait(100, 600);
    }
}

fn lost_answers(draft: &mut Draft<'_>) {
    draft.step(Step::Order([Role::Controller, Role::Any]));
    draft
        .step(Step::Kill(B))
        .step(Step::Calls(Order::LoseAnswers));
    draft.step(Step::Start(B)).wait(600, 1200);
    draft
        .step(Step::Calls(Order::Pass))
        .step(Step::AwaitLine(1, REGISTERED));
    draft.step(Step::Calls(Order::LoseAnswers));
    draft.step(Step::AwaitLine(2, ASKS_FOR_ISR)).wait(0, 300);
    let dies = Who::At(draft.rng.index(3));
    draft.step(Step::Kill(dies)).wait(0, 600);
}

fn repeated_calls(draft: &mut Draft<'_>) {
    follower_of_a_remote_leader(draft);
    // Cause calls that add `B` to the ISR, so that the relay can repeat them later.
    draft.step(Step::Kill(B)).step(Step::Start(B));
    draft.step(Step::AwaitLine(2, ASKS_FOR_ISR)).wait(200, 400);
    draft.step(Step::Cut(B, Who::All, Traffic::Records));
    draft
        .wait_sessions(160, 180)
        .step(Step::Calls(Order::Repeat));
    draft.wait(500, 900);
}

/// The files that take several steps to write or replace: a part of each path, and the approximate
/// number of steps.
const FILES: [(&str, u64); 6] = [
    ("leader-epoch-checkpoint", 3),
    ("cleaner-offset-checkpoint", 3),
    ("partition.metadata", 3),
    // Written when a segment is rolled.
    ("index", 6),
    // `.cleaned`, `.swap` and `.deleted`.
    (".log.", 6),
    ("raft/snapshots", 5),
];

fn half_done_files(draft: &mut Draft<'_>) {
    draft.step(Step::AwaitWhole);
    let role = important(draft);
    draft.step(Step::Order([role, Role::Any]));
    for (text, steps) in FILES {
        let fault = Disk::HangAt(text, draft.rng.below(steps + 1));
        draft.step(Step::Disk(A, fault));
        die_half_way(draft);
    }
    draft.step(Step::AwaitWhole);
}

/// Kills `A` at the point where its disk hangs, and restarts it.
fn die_half_way(draft: &mut Draft<'_>) {
    let death = if draft.rng.chance(40) {
        Step::PowerCut(A)
    } else {
        Step::Kill(A)
    };
    draft
        .step(Step::AwaitLine(0, HANGS_AT))
        .step(death)
        .step(Step::HealDisks);
    draft
        .step(Step::Start(A))
        .step(Step::AwaitLine(0, REGISTERED));
}

fn full_disk(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::Order([role, Role::Any]));
    draft.step(Step::Disk(A, Disk::Full)).wait_sessions(30, 200);
}

fn power_loss(draft: &mut Draft<'_>) {
    draft.step(Step::Order([Role::Any, Role::Any]));
    draft
        .step(Step::AwaitProduce(0))
        .step(Step::PowerCut(Who::All));
    for place in 0..draft.shape.nodes {
        draft.wait(0, 700).step(Step::Start(Who::At(place)));
    }
    draft.wait(500, 3000);
}

fn hanging_disk(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::AwaitWhole);
    draft.step(Step::Order([role, Role::Any]));
    draft.step(Step::Disk(A, Disk::HangSyncs)).wait(200, 7000);
    if draft.rng.chance(50) {
        // The write in progress may survive only in part.
        draft.step(Step::PowerCut(A));
    }
    draft.step(Step::HealDisks).wait(0, 1000);
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

fn disk_hiccup(draft: &mut Draft<'_>) {
    let key = draft.key();
    let fault = if draft.rng.chance(50) {
        Disk::HangSyncs
    } else {
        Disk::HangAllSyncs
    };
    draft.step(Step::AwaitWhole).step(Step::SpreadLeaders);
    draft.wait(200, 1000);
    draft.step(Step::Order([Role::Leader(key), Role::Any]));
    draft.step(Step::Disk(A, fault)).wait(3000, 8000);
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

fn failing_disk(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::AwaitWhole);
    draft.step(Step::Order([role, Role::Any]));
    draft.step(Step::Disk(A, Disk::FailSyncs)).wait(200, 3000);
    draft.step(Step::PowerCut(A)).step(Step::HealDisks);
    draft.wait(0, 1000).step(Step::Mend).step(Step::AwaitWhole);
}

fn rolling_restart(draft: &mut Draft<'_>) {
    draft.step(Step::Order([Role::Any, Role::Any]));
    for place in 0..draft.shape.nodes {
        let node = Who::At(place);
        let step = if draft.rng.chance(20) {
            Step::Kill(node)
        } else {
            Step::Stop(node)
        };
        draft.step(step).step(Step::Start(node));
        draft.step(Step::AwaitWhole);
    }
}

fn follower_restart(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::Order([Role::Follower(key), Role::Any]));
    draft.step(Step::Stop(A)).wait(500, 1500);
    draft.step(Step::Start(A)).step(Step::AwaitWhole);
}

fn rolling_upgrade(draft: &mut Draft<'_>) {
    draft.step(Step::AwaitWhole).step(Step::Downgrade);
    for build in [Build::Older, Build::Current] {
        let role = important(draft);
        draft.step(Step::Order([role, Role::Any]));
        let kill_after = draft.rng.index(draft.shape.nodes - 1);
        for place in 0..draft.shape.nodes {
            let node = Who::At(place);
            draft
                .step(Step::Stop(node))
                .step(Step::Install(node, build));
            draft.step(Step::Start(node)).step(Step::AwaitWhole);
            if place == kill_after {
                let dies = Who::At(draft.rng.index(draft.shape.nodes));
                draft.step(Step::Kill(dies)).wait(0, 1000);
                draft.step(Step::Start(dies)).step(Step::AwaitWhole);
            }
        }
    }
}

fn decommission(draft: &mut Draft<'_>) {
    draft.step(Step::AwaitWhole).step(Step::Grow);
    let role = important(draft);
    draft.step(Step::Order([role, Role::Controller]));
    draft.step(Step::Decommission(0)).wait(0, 300);
    let dies = Who::At(draft.rng.index(3));
    draft.step(Step::Kill(dies)).wait(0, 2000);
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

fn replaced_node(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::AwaitWhole);
    draft.step(Step::Order([role, Role::Any]));
    draft.step(Step::Kill(A)).step(Step::Wipe(A)).wait(0, 3000);
    draft.step(Step::Start(A)).step(Step::AwaitWhole);
}

/// Puts half of the workload on the second disks. A replica that is copied again while a disk is
/// missing stays on the first disk, so the second ones would otherwise soon be empty.
fn fill_second_disks(draft: &mut Draft<'_>) {
    draft.step(Step::AwaitWhole).step(Step::SpreadOverDisks);
    draft.step(Step::SpreadLeaders).step(Step::AwaitWhole);
    let role = important(draft);
    draft.step(Step::Order([role, Role::Any]));
}

fn absence(draft: &mut Draft<'_>) -> Absence {
    if draft.rng.chance(50) {
        Absence::LeftOut
    } else {
        Absence::Unmounted
    }
}

/// Stops or kills these nodes, and then starts all nodes that are down in a random order.
fn restart(draft: &mut Draft<'_>, who: Who) {
    let ending = if draft.rng.chance(50) {
        Step::Stop(who)
    } else {
        Step::Kill(who)
    };
    draft.step(ending);
    let first = draft.rng.index(draft.shape.nodes);
    for place in (first..draft.shape.nodes).chain(0..first) {
        draft.wait(0, 400).step(Step::Start(Who::At(place)));
    }
}

/// The other nodes have every record, so the cluster must become whole without the disk.
fn missing_disk(draft: &mut Draft<'_>) {
    fill_second_disks(draft);
    for change in [Step::RemoveDisk(A, absence(draft)), Step::ReturnDisk(A)] {
        draft.step(change);
        let who = if draft.rng.chance(50) { A } else { Who::All };
        restart(draft, who);
        draft.step(Step::AwaitWhole);
        draft.step(Step::SpreadLeaders).wait(200, 1500);
    }
}

fn missing_disks(draft: &mut Draft<'_>) {
    fill_second_disks(draft);
    let absence = absence(draft);
    let lacking = if draft.rng.chance(60) {
        Who::All
    } else {
        OTHERS
    };
    draft.step(Step::RemoveDisk(lacking, absence));
    if draft.rng.chance(50) {
        // `A` falls behind, so it must not be elected even if it alone has its disk.
        draft.step(Step::Stop(A)).wait(300, 1500);
        restart(draft, OTHERS);
    } else {
        restart(draft, lacking);
    }
    // The controller's waits for absent replicas have time to expire.
    draft.wait(2500, 4000).wait_sessions(50, 150);
    if absence == Absence::LeftOut && draft.rng.chance(60) {
        draft.step(Step::ReturnDisk(lacking));
        restart(draft, lacking);
    }
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

fn damaged_files(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::AwaitWhole);
    draft.step(Step::Order([role, Role::Any]));
    // After a clean stop a node trusts its files. After a kill it has to tell damage from a torn
    // tail.
    let ending = if draft.rng.chance(50) {
        Step::Stop(A)
    } else {
        Step::Kill(A)
    };
    draft.step(ending).step(Step::Damage(A)).wait(0, 1000);
    draft.step(Step::Start(A)).step(Step::AwaitWhole);
    // As a leader the node serves clients from files that nobody may have checked yet.
    draft.step(Step::SpreadLeaders).wait(200, 1500);
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

fn older_directory(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::AwaitWhole);
    draft.step(Step::Order([role, Role::Any]));
    // The copy has the marker of a clean stop, which claims that nothing is missing.
    draft.step(Step::Stop(A)).step(Step::BackUp(A));
    draft.step(Step::Start(A)).step(Step::AwaitWhole);
    draft.step(Step::SpreadLeaders).wait(200, 1500);
    draft.step(Step::AwaitWhole).step(Step::Kill(A));
    draft.step(Step::Restore(A)).wait(0, 1000);
    draft.step(Step::Start(A)).step(Step::AwaitWhole);
}

fn moves(draft: &mut Draft<'_>) {
    draft.step(Step::AwaitWhole);
    for _ in 0..=draft.rng.below(3) {
        let role = important(draft);
        draft.step(Step::Order([role, Role::Any]));
        draft.step(Step::Move).wait(0, 300);
        draft.step(Step::AwaitProduce(0)).step(Step::Kill(A));
        // Move to a new target while one node is down and cannot catch up.
        draft.wait(200, 800).step(Step::Move);
        draft.step(Step::Start(A)).wait(0, 1000);
    }
    draft.step(Step::MoveBack).wait(0, 300);
    draft.step(Step::Kill(B)).wait(0, 1000);
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

fn moves_and_power_loss(draft: &mut Draft<'_>) {
    draft.step(Step::AwaitWhole).step(Step::Move);
    if draft.rng.chance(50) {
        draft.wait(0, 200);
    } else {
        draft.wait(500, 2000);
    }
    power_loss(draft);
    draft.step(Step::Mend).step(Step::AwaitWhole);
}

fn directory_moves(draft: &mut Draft<'_>) {
    draft.step(Step::AwaitWhole);
    let role = important(draft);
    draft.step(Step::Order([role, Role::Any]));
    // Without a quorum the switch stops where both directories have the log.
    draft
        .step(Step::Pause(OTHERS))
        .step(Step::MoveToDirectory(A, 0))
        .wait(100, 250);
    draft
        .step(Step::Kill(A))
        .step(Step::Resume(OTHERS))
        .step(Step::Start(A));
    draft.step(Step::AwaitWhole);
    let fault = Disk::HangAt("-future", draft.rng.below(60));
    draft
        .step(Step::Disk(A, fault))
        .step(Step::MoveToDirectory(A, 1));
    die_half_way(draft);
    draft.step(Step::AwaitWhole);
}

fn lossy_links(draft: &mut Draft<'_>) {
    let percent = u8::try_from(2 + draft.rng.below(30)).unwrap_or(2);
    draft.step(Step::Lose(Who::All, Who::All, percent));
    draft.wait_sessions(50, 300);
}

fn slow_links(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::Order([role, Role::Any]));
    let percent = u8::try_from(20 + draft.rng.below(81)).unwrap_or(100);
    draft.step(Step::Delay(A, OTHERS, percent));
    if draft.rng.chance(50) {
        draft.step(Step::Delay(OTHERS, A, percent));
    }
    draft.wait_sessions(50, 250);
}

fn jumping_clocks(draft: &mut Draft<'_>) {
    let role = important(draft);
    draft.step(Step::Order([role, Role::Any]));
    for _ in 0..2 {
        // Up to two hours: a record from more than one hour ahead is refused.
        let seconds = i64::try_from(draft.rng.below(14_400)).unwrap_or(0) - 7_200;
        // A node takes up to a second to see the new time.
        draft.step(Step::SetClock(A, seconds)).wait(1_100, 3_000);
    }
}

fn clients_cut_off(draft: &mut Draft<'_>) {
    let key = draft.key();
    draft.step(Step::Order([Role::Leader(key), Role::Any]));
    draft.step(Step::AwaitProduce(0)).step(Step::CutClients(A));
    draft.wait(200, 4000);
}
