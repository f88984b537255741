//! The sweep of one faulty node over its roles and faults. Each combination is a [`cell`] with a
//! cluster of its own.

mod cell;

use std::io::{self, Write as _};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;
use clap::builder::PossibleValuesParser;
use ottla::telemetry::problems::Code;

use super::cluster::make_dir;
use super::network::Direction::{In, Out};
use super::network::Port::{Clients, Quorum};
use super::network::Rejection::{Drop, Refuse};
use super::network::{Direction, NetworkKind, Port, Rejection};
use super::setup;

const YEAR_SECONDS: i64 = 365 * 24 * 3600;
const FAULTS: [(&str, Defect); 15] = [
    ("limping", Defect::Limping),
    ("slow-disk", Defect::SlowDisk),
    ("quorum-in-refused", Defect::Closed(Quorum, In, Refuse)),
    ("quorum-in-dropped", Defect::Closed(Quorum, In, Drop)),
    ("quorum-out-refused", Defect::Closed(Quorum, Out, Refuse)),
    ("quorum-out-dropped", Defect::Closed(Quorum, Out, Drop)),
    ("client-in-refused", Defect::Closed(Clients, In, Refuse)),
    ("client-in-dropped", Defect::Closed(Clients, In, Drop)),
    ("client-out-refused", Defect::Closed(Clients, Out, Refuse)),
    ("client-out-dropped", Defect::Closed(Clients, Out, Drop)),
    ("cut-pair", Defect::CutPair),
    ("clock-ahead", Defect::Clock(YEAR_SECONDS)),
    ("clock-behind", Defect::Clock(-YEAR_SECONDS)),
    ("missing-settings", Defect::MissingSettings),
    ("clone", Defect::Clone),
];

/// The role of the faulty node when the fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Role {
    /// Leads the quorum and one partition
    Controller,
    /// Leads one partition
    Leader,
    /// Leads nothing
    Follower,
    /// Leads the quorum and is not a broker
    SeparateController,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    Closed(Port, Direction, Rejection),
    CutPair,
    Limping,
    SlowDisk,
    /// The wall clock's error in seconds.
    Clock(i64),
    MissingSettings,
    Clone,
}

impl Defect {
    fn applies_to(self, role: Role) -> bool {
        role != Role::SeparateController || !matches!(self, Self::Closed(Clients, ..))
    }

    /// A problem with one of these codes must name the faulty node.
    fn codes(self, role: Role) -> &'static [Code] {
        let is_broker = role != Role::SeparateController;
        match self {
            Self::Closed(..) | Self::CutPair => &[
                Code::LinkBroken,
                Code::BrokerSidelined,
                Code::BrokerDown,
                Code::ControllerDown,
                Code::MetadataStale,
            ],
            Self::Limping | Self::SlowDisk if is_broker => &[Code::BrokerSidelined],
            Self::Limping => &[Code::NodeSlow],
            Self::SlowDisk => &[Code::QuorumDiskSlow],
            Self::Clock(_) => &[Code::ClockWrong],
            Self::MissingSettings => &[Code::SettingsDiffer],
            Self::Clone => &[Code::NodeDuplicated],
        }
    }
}

/// The arguments of `ottla-fault sweep`.
#[derive(Debug, clap::Args)]
pub struct Sweep {
    /// The roles of the faulty node [default: all]
    #[arg(long, value_delimiter = ',')]
    roles: Vec<Role>,
    /// Its faults [default: all]
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(FAULTS.map(|(name, _)| name)))]
    faults: Vec<String>,
    /// The number of cells that run at a time
    #[arg(long, default_value = "5")]
    jobs: NonZeroUsize,
    /// The directory for the history and the logs of each cell
    #[arg(long, default_value = "ottla-fault-sweep")]
    out: PathBuf,
    /// The program to run [default: `ottla` beside this one]
    #[arg(long, env = "OTTLA_BIN")]
    ottla: Option<PathBuf>,
}

/// The programs and libraries that the cells use.
#[derive(Debug)]
struct Programs {
    ottla: PathBuf,
    harness: PathBuf,
    faketime: Option<PathBuf>,
}

impl Sweep {
    /// Prints a line for each cell as it finishes, and returns whether all of them passed.
    ///
    /// # Errors
    /// No cell is selected, or this machine lacks something that the cells need.
    pub fn run(&self) -> Result<bool> {
        let cells = self.cells();
        ensure!(
            !cells.is_empty(),
            "a separate controller has no client port, so no cell is selected"
        );
        let programs = self.programs()?;
        ensure!(
            programs.faketime.is_some()
                || !cells.iter().any(|it| matches!(it, (.., Defect::Clock(_)))),
            "wrong clocks need libfaketime (Debian: libfaketime)"
        );
        make_dir(&self.out)?;
        for (which, program, is_slow) in [
            ("nodes", &programs.ottla, false),
            ("nodes of slow-disk", &programs.harness, true),
        ] {
            if cells
                .iter()
                .any(|(.., it)| (*it == Defect::SlowDisk) == is_slow)
            {
                writeln!(io::stdout(), "{which}: {}", setup::describe_build(program)?)?;
            }
        }
        print_row(
            "role",
            "fault",
            "records",
            "stall",
            "result",
            "problems that name the node",
        );
        let next = AtomicUsize::new(0);
        let passed = AtomicUsize::new(0);
        thread::scope(|scope| {
            for _ in 0..self.jobs.get().min(cells.len()) {
                scope.spawn(|| {
                    while let Some(&(role, fault, defect)) =
                        cells.get(next.fetch_add(1, Ordering::Relaxed))
                    {
                        let has_passed = self.run_cell(&programs, role, fault, defect);
                        passed.fetch_add(has_passed.into(), Ordering::Relaxed);
                    }
                });
            }
        });
        let passed = passed.into_inner();
        let count = cells.len();
        let out = self.out.display();
        writeln!(
            io::stdout(),
            "{passed} of {count} cells passed; their logs are in {out}"
        )?;
        Ok(passed == count)
    }

    fn cells(&self) -> Vec<(Role, &'static str, Defect)> {
        let roles = Role::value_variants().iter();
        let roles = roles.filter(|role| self.roles.is_empty() || self.roles.contains(role));
        FAULTS
            .into_iter()
            .filter(|(name, _)| self.faults.is_empty() || self.faults.iter().any(|it| it == name))
            .flat_map(|(name, defect)| roles.clone().map(move |role| (*role, name, defect)))
            .filter(|(role, _, defect)| defect.applies_to(*role))
            .collect()
    }

    fn programs(&self) -> Result<Programs> {
        if let (_, Some(obstacle)) = NetworkKind::that_can_be_cut() {
            bail!("the sweep needs network namespaces, but {obstacle}");
        }
        let harness = std::env::current_exe().context("find this program")?;
        let ottla = self
            .ottla
            .clone()
            .unwrap_or_else(|| harness.with_file_name("ottla"));
        ensure!(
            ottla.is_file(),
            "there is no program {}: build it, or name it with --ottla",
            ottla.display()
        );
        Ok(Programs {
            ottla,
            harness,
            faketime: setup::faketime(),
        })
    }

    fn run_cell(&self, programs: &Programs, role: Role, fault: &str, defect: Defect) -> bool {
        let value = role.to_possible_value().unwrap_or_default();
        let dir = self.out.join(format!("{}-{fault}", value.get_name()));
        let row = cell::run(programs, role, defect, &dir).unwrap_or_else(|error| cell::Row {
            failures: vec![format!("{error:#}")],
            ..cell::Row::default()
        });
        let has_passed = row.failures.is_empty();
        let codes = Vec::from_iter(row.codes).join(", ");
        print_row(
            value.get_name(),
            fault,
            &row.acknowledged.to_string(),
            &format!("{:.1} s", row.stall.as_secs_f64()),
            if has_passed { "ok" } else { "FAILED" },
            &[vec![codes], row.failures].concat().join("\n    "),
        );
        has_passed
    }
}

fn print_row(role: &str, fault: &str, records: &str, stall: &str, result: &str, rest: &str) {
    // If stdout is closed, writing the sweep's last line reports the error.
    let _ = writeln!(
        io::stdout(),
        "{role:<21}{fault:<20}{records:>7}{stall:>8}  {result:<8}{rest}"
    );
}
