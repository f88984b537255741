//! What a run showed, for people and as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::workload::Workload;
use crate::log::{Verdict, Word};

/// The outcome of a run.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The overall result.
    pub result: Result,
    /// The workload's stored name: `w1` (log), `w3` (transactions), `w4` (copy) or `queue`.
    pub workload: String,
    /// A scenario's name, or `random`.
    pub scenario: String,
    /// The seed, which reproduces the run's choices.
    pub seed: u64,
    /// The version and path of each program that ran the nodes.
    pub build: String,
    /// How many nodes.
    pub nodes: usize,
    /// Client threads.
    pub clients: u64,
    /// The requested operations per second, for all clients together.
    pub rate: u32,
    /// How links were cut.
    pub network: String,
    /// Whether the disks lost what was not synced when a node lost its power.
    pub has_lossy_disks: bool,
    /// Whether producers were answered only after syncs.
    pub flushes_on_ack: bool,
    /// The features that were unavailable for this run, with the reasons.
    pub missing: Vec<String>,
    /// How long clients worked, in milliseconds.
    pub worked_ms: u64,
    /// Scenarios by name, each with how often it was begun.
    pub faults: BTreeMap<&'static str, u64>,
    /// The number of times that each event happened.
    pub met: BTreeMap<&'static str, u64>,
    /// The total increase of all leader epochs.
    pub epoch_rises: u64,
    /// The number of polls that a node answered with `OFFSET_OUT_OF_RANGE`.
    pub out_of_range: u64,
    /// The milliseconds from the last fault until all replicas were in sync. `None` if they never
    /// were.
    pub recovered_ms: Option<u64>,
    /// The violations that were found outside the history of operations.
    pub problems: Vec<String>,
    /// The required events that did not happen. A run with any of them proves too little.
    pub not_covered: Vec<&'static str>,
    /// What the program of `--beside` has printed, apart from its problems.
    pub beside: Vec<String>,
    /// The checker's verdict on the history.
    pub verdict: Verdict,
}

/// The overall result of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Result {
    /// Nothing is wrong, and enough happened to say so.
    Valid,
    /// A promise was broken.
    Invalid,
    /// Nothing is wrong, and too little happened.
    MetTooLittle,
}

impl Result {
    /// Combines the checker's verdict, the other problems and the missing events into one result.
    pub(super) fn of(verdict: &Verdict, problems: &[String], not_covered: &[&str]) -> Self {
        if verdict.verdict == Word::Invalid || !problems.is_empty() {
            Self::Invalid
        } else if verdict.verdict == Word::Unknown || !not_covered.is_empty() {
            Self::MetTooLittle
        } else {
            Self::Valid
        }
    }
}

impl fmt::Display for Result {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Valid => "valid",
            Self::Invalid => "INVALID",
            Self::MetTooLittle => "inconclusive: too little happened",
        })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the clients' history is {}", self.verdict)?;
        let worked = Duration::from_millis(self.worked_ms);
        let rate = u128::try_from(self.verdict.counts.operations).unwrap_or_default() * 1000
            / worked.as_millis().max(1);
        let workload = self
            .workload
            .parse::<Workload>()
            .map_or_else(|_| self.workload.clone(), |known| known.to_string());
        writeln!(
            f,
            "\n{workload} under {}, seed {}: {worked:.1?}, {} nodes, {rate} operations a second ({} asked for)",
            self.scenario, self.seed, self.nodes, self.rate
        )?;
        let disks = match (self.has_lossy_disks, self.flushes_on_ack) {
            (false, _) => "ordinary disks",
            (true, false) => "disks that lose what was not synced, answers before the sync",
            (true, true) => "disks that lose what was not synced, answers after the sync",
        };
        writeln!(f, "nodes: {}", self.build)?;
        writeln!(f, "network: {}; {disks}", self.network)?;
        for missing in &self.missing {
            writeln!(f, "MISSING HERE: {missing}")?;
        }
        for (fault, count) in &self.faults {
            writeln!(f, "scenario {fault}: {count}")?;
        }
        for (event, count) in &self.met {
            writeln!(f, "{event}: {count}")?;
        }
        writeln!(
            f,
            "leader epochs rose by {}; offsets out of range: {}",
            self.epoch_rises, self.out_of_range
        )?;
        match self.recovered_ms {
            Some(millis) => writeln!(f, "all replicas in sync {millis} ms after the last fault")?,
            None => writeln!(f, "never all replicas in sync after the last fault")?,
        }
        for note in &self.beside {
            writeln!(f, "beside: {note}")?;
        }
        for problem in &self.problems {
            writeln!(f, "PROBLEM: {problem}")?;
        }
        for missing in &self.not_covered {
            writeln!(f, "NOT MET: {missing} (at least one is needed)")?;
        }
        writeln!(f, "result: {}", self.result)
    }
}
