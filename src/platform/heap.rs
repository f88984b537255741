//! The memory that the allocator holds, and how to return its free pages to the system.
//!
//! Only glibc needs this, because it keeps the free pages in the middle of its heaps. The fallback
//! reports nothing and does nothing.

use crate::kernel_file;
use crate::process::field;

/// The resident bytes that belong to no file.
pub fn resident_bytes() -> Option<u64> {
    field(&kernel_file("/proc/self/status")?, "RssAnon:").map(|kib| kib << 10)
}

/// The bytes that are allocated and not freed. This walks the free blocks of each heap, and locks
/// that heap meanwhile.
pub fn allocated_bytes() -> Option<u64> {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if crate::uses_linux_calls() {
        return Some(glibc::allocated_bytes());
    }
    None
}

/// Returns free pages to the system. This locks one heap after the other.
pub fn trim() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if crate::uses_linux_calls() {
        glibc::trim();
    }
}

/// Gives a small process fewer heaps. Each keeps the large buffers that its threads have freed,
/// which can add up to more than the process uses. Call this before the threads start.
pub fn limit_heaps() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if crate::uses_linux_calls() && std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        glibc::limit_arenas(crate::memory::usable_bytes());
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "rustix does not cover the allocator")]
mod glibc {
    type Mallinfo2 = unsafe extern "C" fn() -> libc::mallinfo2;

    /// `mallinfo2` came with glibc 2.33, and the release archives run on 2.28. The counters of the
    /// older call wrap at 4 GiB.
    pub(super) fn allocated_bytes() -> u64 {
        // SAFETY: the name ends with a zero. The symbol has this signature, and a null pointer
        // becomes `None`.
        let newer = unsafe {
            let symbol = libc::dlsym(libc::RTLD_DEFAULT, c"mallinfo2".as_ptr());
            std::mem::transmute::<*mut libc::c_void, Option<Mallinfo2>>(symbol)
        };
        if let Some(mallinfo2) = newer {
            // SAFETY: the call takes no pointer.
            let info = unsafe { mallinfo2() };
            return (info.uordblks + info.hblkhd) as u64;
        }
        // SAFETY: the call takes no pointer.
        let info = unsafe { libc::mallinfo() };
        u64::from(info.uordblks.cast_unsigned()) + u64::from(info.hblkhd.cast_unsigned())
    }

    pub(super) fn limit_arenas(usable_bytes: u64) {
        const BYTES_PER_ARENA: u64 = 128 << 20;
        /// With more memory, glibc's own limit of eight for each core stays.
        const ARENAS_MAX: libc::c_int = 32;
        if let Ok(count @ ..ARENAS_MAX) = libc::c_int::try_from(usable_bytes / BYTES_PER_ARENA) {
            // SAFETY: the call takes no pointer.
            unsafe { libc::mallopt(libc::M_ARENA_MAX, count.max(2)) };
        }
    }

    pub(super) fn trim() {
        // SAFETY: the call takes no pointer.
        unsafe { libc::malloc_trim(0) };
    }
}
