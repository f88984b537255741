//! The verdicts of `ottla doctor`. A check has passed only if it found nothing and no part of it
//! was skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, Write};

use ottla_telemetry::problems::{Code, Listing, Problem};
use serde::{Serialize, Serializer};

use ottla_cli_base::output::{Report, joined, printable};
use ottla_cli_base::value::rfc3339;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Check {
    Connection,
    Addresses,
    Names,
    Clocks,
    Fsync,
    Limits,
    Certificates,
    Replication,
    Settings,
    Health,
    Groups,
}

impl Check {
    const ALL: [Self; 11] = [
        Self::Connection,
        Self::Addresses,
        Self::Names,
        Self::Clocks,
        Self::Fsync,
        Self::Limits,
        Self::Certificates,
        Self::Replication,
        Self::Settings,
        Self::Health,
        Self::Groups,
    ];

    /// The checks that need an answer from each broker.
    pub(super) const PER_BROKER: [Self; 8] = [
        Self::Addresses,
        Self::Names,
        Self::Clocks,
        Self::Fsync,
        Self::Limits,
        Self::Certificates,
        Self::Replication,
        Self::Settings,
    ];

    fn of(problem: &Problem) -> Self {
        match problem.known_code() {
            Some(Code::DiskLow | Code::DescriptorsLow) => Self::Limits,
            Some(Code::CertificateExpiring | Code::CertificateNotLoaded) => Self::Certificates,
            Some(Code::SettingUnsafe | Code::SettingUnused | Code::SettingsDiffer) => {
                Self::Settings
            }
            Some(Code::ClockWrong | Code::ClockUnconfirmed) => Self::Clocks,
            Some(Code::RackCritical) => Self::Replication,
            _ => Self::Health,
        }
    }

    pub(super) fn all_except(other: Self) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |check| *check != other)
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connection => "connection",
            Self::Addresses => "addresses",
            Self::Names => "names",
            Self::Clocks => "clocks",
            Self::Fsync => "fsync",
            Self::Limits => "limits",
            Self::Certificates => "certificates",
            Self::Replication => "replication",
            Self::Settings => "settings",
            Self::Health => "health",
            Self::Groups => "groups",
        })
    }
}

impl Serialize for Check {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The findings of the checks so far. Identical notes about several brokers are merged.
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// The broker that new notes are about.
    broker: Option<i32>,
    /// Whether that broker has sent its list of problems.
    pub(super) has_listed: bool,
    /// The list of problems.
    problems: Vec<Problem>,
    /// The brokers concerned, by check, problem and cure.
    found: BTreeMap<(Check, String, String), BTreeSet<i32>>,
    /// The brokers concerned, by reason and checks.
    skipped: BTreeMap<(String, Vec<Check>), BTreeSet<i32>>,
    /// The brokers concerned, by message.
    warnings: BTreeMap<String, BTreeSet<i32>>,
    pub(super) advice: Vec<String>,
}

impl Notes {
    pub(super) fn about(broker: i32) -> Self {
        Self {
            broker: Some(broker),
            ..Self::default()
        }
    }

    pub(super) fn find(&mut self, check: Check, problem: String, cure: impl Into<String>) {
        let brokers = self.found.entry((check, problem, cure.into()));
        brokers.or_default().extend(self.broker);
    }

    /// Notes the cluster's list of problems.
    pub(super) fn list(&mut self, listing: Listing) {
        for one in &listing.problems {
            // Connecting to that broker directly gives a more precise finding.
            if one.known_code() == Some(Code::BrokerUnreachable) {
                self.skip([Check::Health], &one.message);
                continue;
            }
            let key = (Check::of(one), one.message.clone(), one.cure.clone());
            self.found.entry(key).or_default().extend(one.node);
        }
        for one in listing.not_checked {
            let key = (one.reason, vec![Check::Health]);
            self.skipped.entry(key).or_default().extend(one.node);
        }
        self.problems = listing.problems;
    }

    /// Notes a problem that follows from the broker's facts, unless the broker lists such problems
    /// itself.
    pub(super) fn derive(&mut self, problem: Option<Problem>) {
        if let Some(problem) = problem.filter(|_| !self.has_listed) {
            self.find(Check::of(&problem), problem.message, problem.cure);
        }
    }

    pub(super) fn skip(&mut self, checks: impl IntoIterator<Item = Check>, reason: &str) {
        let key = (reason.to_owned(), checks.into_iter().collect());
        self.skipped.entry(key).or_default().extend(self.broker);
    }

    /// Notes a risk that may be intended, and therefore fails no check.
    pub(super) fn warn(&mut self, message: String) {
        self.warnings
            .entry(message)
            .or_default()
            .extend(self.broker);
    }

    pub(super) fn append(&mut self, other: Self) {
        for (key, brokers) in other.warnings {
            self.warnings.entry(key).or_default().extend(brokers);
        }
        for (key, brokers) in other.found {
            self.found.entry(key).or_default().extend(brokers);
        }
        for (key, brokers) in other.skipped {
            self.skipped.entry(key).or_default().extend(brokers);
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Diagnosis {
    findings: Vec<Finding>,
    not_checked: Vec<Skipped>,
    passed: Vec<Check>,
    problems: Vec<Problem>,
    warnings: Vec<Warning>,
    advice: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Warning {
    brokers: Vec<i32>,
    message: String,
}

#[derive(Debug, Serialize)]
struct Finding {
    check: Check,
    /// Empty if the finding is about the cluster as a whole.
    brokers: Vec<i32>,
    problem: String,
    cure: String,
}

#[derive(Debug, Serialize)]
struct Skipped {
    checks: Vec<Check>,
    brokers: Vec<i32>,
    reason: String,
}

impl Diagnosis {
    pub(super) fn of(notes: Notes) -> Self {
        let found = notes.found.into_iter();
        let findings = found.map(|((check, problem, cure), brokers)| Finding {
            check,
            brokers: Vec::from_iter(brokers),
            problem,
            cure,
        });
        let skipped = notes.skipped.into_iter();
        let skipped = skipped.map(|((reason, checks), brokers)| Skipped {
            checks,
            brokers: Vec::from_iter(brokers),
            reason,
        });
        let findings: Vec<_> = findings.collect();
        let not_checked: Vec<_> = skipped.collect();
        let passed = Check::ALL.into_iter().filter(|check| {
            findings.iter().all(|one| one.check != *check)
                && not_checked.iter().all(|one| !one.checks.contains(check))
        });
        Self {
            passed: passed.collect(),
            findings,
            not_checked,
            problems: notes.problems,
            advice: notes.advice,
            warnings: notes
                .warnings
                .into_iter()
                .map(|(message, brokers)| Warning {
                    brokers: Vec::from_iter(brokers),
                    message,
                })
                .collect(),
        }
    }

    pub(super) fn has_findings(&self) -> bool {
        !self.findings.is_empty()
    }
}

fn on(brokers: &[i32]) -> String {
    match brokers {
        [] => String::new(),
        [one] => format!(" on broker {one}"),
        several => format!(" on brokers {}", joined(several)),
    }
}

fn listed(checks: &[Check]) -> String {
    joined(checks).replace(',', ", ")
}

impl Report for Diagnosis {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        for one in &self.findings {
            let check = one.check;
            let place = on(&one.brokers);
            writeln!(out, "problem ({check}){place}: {}", printable(&one.problem))?;
            writeln!(out, "  cure: {}", printable(&one.cure))?;
            if let Some(listed) = self.problems.iter().find(|it| it.message == one.problem) {
                let code = printable(&listed.code);
                let since = rfc3339(listed.since_ms);
                writeln!(out, "  code: {code}, since {since}")?;
            }
            writeln!(out)?;
        }
        for one in &self.warnings {
            writeln!(
                out,
                "warning{}: {}",
                on(&one.brokers),
                printable(&one.message)
            )?;
        }
        for advice in &self.advice {
            writeln!(out, "advice: {advice}")?;
        }
        for one in &self.not_checked {
            let checks = listed(&one.checks);
            let place = on(&one.brokers);
            let reason = printable(&one.reason);
            writeln!(out, "not checked ({checks}){place}: {reason}")?;
        }
        if !self.passed.is_empty() {
            writeln!(out, "passed: {}", listed(&self.passed))?;
        }
        match self.findings.len() {
            0 if self.not_checked.is_empty() && !self.warnings.is_empty() => writeln!(
                out,
                "no problems found; read the warnings above, which do not change the exit code"
            ),
            0 if self.not_checked.is_empty() => writeln!(out, "no problems found"),
            0 => writeln!(out, "no problems found, but some checks could not be made"),
            1 => writeln!(out, "1 problem found"),
            count => writeln!(out, "{count} problems found"),
        }
    }
}

/// Runs `check`, and returns its findings and its reasons for skipping as one string.
#[cfg(test)]
pub(super) fn verdict(check: impl FnOnce(&mut Notes)) -> String {
    let mut notes = Notes::default();
    check(&mut notes);
    let skipped = notes.skipped.into_keys();
    let skipped = skipped.map(|(reason, _)| format!("not checked: {reason}"));
    let found = notes.found.into_keys().map(|(_, problem, _)| problem);
    found.chain(skipped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_notes_are_merged_and_a_skipped_check_has_not_passed() {
        let mut notes = Notes::default();
        for broker in [2, 1] {
            let mut own = Notes::about(broker);
            own.find(Check::Settings, "a\u{1b} is idle".to_owned(), "remove it");
            notes.append(own);
        }
        notes.skip([Check::Clocks, Check::Fsync], "too old");
        let mut out = Vec::new();
        Diagnosis::of(notes).write_table(&mut out).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "problem (settings) on brokers 1,2: a\\u{1b} is idle\n  cure: remove it\n\n\
             not checked (clocks, fsync): too old\n\
             passed: connection, addresses, names, limits, certificates, replication, health, groups\n\
             1 problem found\n"
        );
    }
}
