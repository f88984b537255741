//! The limits, priority and counters of this process. A counter that the system does not provide is
//! `None`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::time::Duration;
use std::{io, thread};

use rustix::process::{Pid, Resource, Signal, getpid, getppid, getrlimit, kill_process, setrlimit};

use crate::{kernel_file, uses_linux_calls};

/// macOS reports no hard limit on descriptors, but rejects an unlimited soft limit. Its
/// setrlimit(2) recommends this value.
const OPEN_MAX: u64 = 10_240;
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Raises the soft limit on descriptors to the hard limit. The fallback raises it no further than
/// to `OPEN_MAX`.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = if uses_linux_calls() {
        limit.maximum
    } else {
        let allowed = limit.maximum.map_or(OPEN_MAX, |hard| hard.min(OPEN_MAX));
        limit.current.map(|soft| soft.max(allowed))
    };
    Ok(setrlimit(Resource::Nofile, limit)?)
}

/// Lowers the priority of the calling thread. The fallback does nothing, because outside Linux
/// `nice` affects the whole process.
pub fn lower_thread_priority(niceness: i32) -> io::Result<()> {
    if uses_linux_calls() {
        rustix::process::nice(niceness)?;
    }
    Ok(())
}

/// Arranges for this process to get SIGTERM when its parent exits. Returns false if `parent` is no
/// longer its parent.
pub fn terminate_with_parent(parent: i32) -> io::Result<bool> {
    let is_parent = move || getppid().map(Pid::as_raw_pid) == Some(parent);
    #[cfg(target_os = "linux")]
    if uses_linux_calls() {
        rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?;
        return Ok(is_parent());
    }
    if !is_parent() {
        return Ok(false);
    }
    let watch = move || {
        while is_parent() {
            thread::park_timeout(PARENT_CHECK_INTERVAL);
        }
        kill_process(getpid(), Signal::TERM)
    };
    thread::Builder::new()
        .name("parent".to_owned())
        .spawn(watch)?;
    Ok(true)
}

/// The number of open descriptors.
pub fn open_descriptors() -> Option<u64> {
    let count = |directory| Some(fs::read_dir(directory).ok()?.count() as u64);
    if !uses_linux_calls() {
        return count("/dev/fd");
    }
    // Since Linux 6.2 the size of the directory is their number.
    match fs::metadata("/proc/self/fd").ok()?.len() {
        0 => count("/proc/self/fd"),
        size => Some(size),
    }
}

/// The processor time of all threads, in user and kernel mode.
#[expect(unsafe_code, reason = "rustix does not have getrusage")]
pub fn cpu_time() -> Option<Duration> {
    // SAFETY: the structure consists of integers, and the call writes only to it.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        (libc::getrusage(libc::RUSAGE_SELF, &raw mut usage) == 0).then_some(usage)?
    };
    let duration = |time: libc::timeval| {
        let seconds = Duration::from_secs(time.tv_sec.try_into().ok()?);
        Some(seconds + Duration::from_micros(time.tv_usec.try_into().ok()?))
    };
    Some(duration(usage.ru_utime)? + duration(usage.ru_stime)?)
}

/// The bytes of memory that are resident.
pub fn resident_bytes() -> Option<u64> {
    field(&kernel_file("/proc/self/status")?, "VmRSS:").map(|kib| kib << 10)
}

/// The bytes that were read from disks, and those that were written to them.
pub fn disk_bytes() -> Option<(u64, u64)> {
    let text = kernel_file("/proc/self/io")?;
    field(&text, "read_bytes:").zip(field(&text, "write_bytes:"))
}

/// The bytes that the calling thread has read from disks. This is cheap enough for the path of a
/// request.
pub fn thread_disk_read_bytes() -> Option<u64> {
    thread_local! {
        static COUNTERS: Option<File> = uses_linux_calls().then(|| File::open("/proc/thread-self/io").ok()).flatten();
    }
    COUNTERS.with(|counters| {
        let mut text = [0; 256];
        let length = counters.as_ref()?.read_at(&mut text, 0).ok()?;
        field(str::from_utf8(text.get(..length)?).ok()?, "read_bytes:")
    })
}

pub(crate) fn field(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    value.split_ascii_whitespace().next()?.parse().ok()
}
