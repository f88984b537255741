//! Judges what a broker reports about its machine: clock, names, disks, limits, certificates and
//! settings.

use ottla_telemetry::facts::{
    Disk, Machine, Unresolved, descriptor_problem, space_problem, temporary_data_warning,
};
use ottla_telemetry::problems::{Code, Problem};

use super::report::{Check, Notes};
use crate::queries::log_dirs::LogDir;

/// Clocks that NTP synchronizes differ only by milliseconds.
const SKEW_MS_MAX: i64 = 2000;
/// A spinning disk takes about a tenth of this.
const FSYNC_MS_MAX: u64 = 100;

/// A reading of a broker's clock between two readings of the local clock, in milliseconds
/// since 1970.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) sent_at: i64,
    pub(super) broker_time: i64,
    pub(super) received_at: i64,
}

impl Reading {
    pub(super) fn round_trip(self) -> i64 {
        self.received_at.saturating_sub(self.sent_at)
    }
}

/// Only the part of a difference that the round trip cannot explain counts, so a slow answer is
/// never taken for a wrong clock.
pub(super) fn clock(reading: Reading, notes: &mut Notes) {
    let ahead = reading.broker_time.saturating_sub(reading.received_at);
    let behind = reading.sent_at.saturating_sub(reading.broker_time);
    let (skew, direction) = (ahead, "ahead of").max((behind, "behind"));
    if skew > SKEW_MS_MAX {
        notes.find(
            Check::Clocks,
            format!(
                "the clock is {} s {direction} the clock of this machine, which distorts timestamps, retention and lag",
                skew.saturating_add(500) / 1000
            ),
            "synchronize both machines with NTP, for example with `timedatectl set-ntp true`",
        );
    } else if reading.round_trip() > SKEW_MS_MAX {
        let reason = "the broker answers too slowly to compare the clocks";
        notes.skip([Check::Clocks], reason);
    }
}

pub(super) fn judge(machine: Machine, now_ms: i64, notes: &mut Notes) {
    for Unresolved { broker, host } in &machine.unresolved {
        notes.find(
            Check::Names,
            format!("{host}, the host of broker {broker}, does not resolve there, so nothing is replicated from broker {broker}"),
            format!("correct advertised.listeners of broker {broker}, or add the name to the DNS or to /etc/hosts of every node"),
        );
    }
    for disk in &machine.disks {
        fsync(disk, notes);
        if let Some(warning) = temporary_data_warning(disk.path.as_ref()) {
            notes.warn(warning);
        }
    }
    open_files(machine.open_files, machine.open_files_max, notes);
    for one in &machine.certificates {
        notes.derive(one.problem(now_ms));
    }
    for setting in machine.idle_settings {
        notes.derive(Some(
            Problem::new(Code::SettingUnused, setting.problem).with_cure(setting.cure),
        ));
    }
}

fn fsync(Disk { path, fsync_ms }: &Disk, notes: &mut Notes) {
    match fsync_ms {
        Ok(ms) if *ms > FSYNC_MS_MAX => notes.find(
            Check::Fsync,
            format!("an fsync in {path} takes at least {ms} ms, which delays elections and every write that waits for the disk"),
            "move the data directory to a local SSD, or stop whatever else keeps the disk busy",
        ),
        Ok(_) => {}
        Err(reason) => notes.skip([Check::Fsync], &format!("{path}: {reason}")),
    }
}

fn open_files(open: Option<u64>, limit: Option<u64>, notes: &mut Notes) {
    match limit.map(|limit| descriptor_problem(open, limit)) {
        Some(None) if open.is_none() => {
            notes.skip([Check::Limits], "the node cannot count its open files");
        }
        problem => notes.derive(problem.flatten()),
    }
}

pub(super) fn space(dirs: &[LogDir], notes: &mut Notes) {
    if dirs.is_empty() {
        let reason = "the broker did not list its data directories, which needs the Describe permission on the cluster";
        notes.skip([Check::Limits], reason);
    }
    for dir in dirs {
        let path = &dir.path;
        match dir.free_bytes.zip(dir.total_bytes) {
            Some((free, total)) => notes.derive(space_problem(path, free, total)),
            None => notes.skip(
                [Check::Limits],
                &format!("the free space of {path} is not known"),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_telemetry::facts::Certificate;

    use super::super::report::verdict;
    use super::*;

    #[test]
    fn a_slow_answer_is_not_a_wrong_clock() {
        let of = |sent_at, broker_time, received_at| {
            let reading = Reading {
                sent_at,
                broker_time,
                received_at,
            };
            verdict(|notes| clock(reading, notes))
        };
        assert_eq!(of(0, 1500, 10), "");
        assert!(of(0, 90_005, 10).contains("90 s ahead of"));
        assert!(of(90_000, 5, 90_010).contains("90 s behind"));
        assert!(of(0, 9000, 9010).starts_with("not checked"));
        assert!(of(0, i64::MIN, 10).contains("behind"));
    }

    #[test]
    fn descriptors_are_short_if_the_limit_is_low_or_nearly_reached() {
        let of = |open, limit| verdict(|notes| open_files(open, limit, notes));
        assert_eq!(of(Some(50), Some(4096)), "");
        assert_eq!(of(None, None), "");
        assert!(of(Some(50), Some(1024)).contains("only 1024"));
        assert!(of(Some(9000), Some(10_000)).contains("9000 of its 10000"));
        assert!(of(None, Some(10_000)).starts_with("not checked"));
    }

    #[test]
    fn a_certificate_is_named_in_the_last_tenth_of_its_life() {
        const DAY_MS: i64 = 86_400_000;
        let of = |days_left: i64, life: Option<i64>| {
            let one = Certificate {
                listener: "SSL".to_owned(),
                expires_ms: days_left * DAY_MS,
                begins_ms: life.map(|days| (days_left - days) * DAY_MS),
            };
            verdict(|notes| notes.derive(one.problem(0)))
        };
        for (life, notice) in [(None, 14), (Some(90), 14), (Some(360), 36), (Some(824), 60)] {
            assert_eq!(of(notice, life), "");
            assert!(of(notice - 1, life).contains("SSL expires at 1970-"));
        }
        assert!(of(-1, None).contains("SSL expired at"));
    }

    #[test]
    fn neither_a_small_empty_disk_nor_a_large_one_with_room_is_short_of_space() {
        let of = |free: Option<u64>, total: u64| {
            let dir = LogDir {
                free_bytes: free,
                total_bytes: Some(total),
                ..LogDir::default()
            };
            verdict(|notes| space(&[dir], notes))
        };
        assert_eq!(of(Some(500 << 20), 512 << 20), "");
        assert_eq!(of(Some(50 << 30), 1 << 40), "");
        assert!(of(Some(500 << 20), 1 << 40).contains("has only 500"));
        assert!(of(None, 1 << 40).starts_with("not checked"));
        assert!(verdict(|notes| space(&[], notes)).starts_with("not checked"));
    }
}
