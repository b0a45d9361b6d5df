//! The binary's allocator, mimalloc: how long it keeps free memory, and its page size.

use libmimalloc_sys::{mi_option_set, mi_option_t, mi_option_use_numa_nodes};
use std::ffi::c_long;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_purge_delay`, which the crate does not export: the option before
/// `use_numa_nodes`.
const PURGE_DELAY: mi_option_t = mi_option_use_numa_nodes - 1;

/// Milliseconds before free memory returns to the system. mimalloc's default is one second. A
/// node under load needs the memory again at once, and returning it costs a seventh of its
/// CPU time. After a minute without use the node is idle.
const KEPT_MS: c_long = 60_000;

/// Call this before any other thread exists.
pub fn configure() {
    keep_memory();
    take_small_pages();
}

/// mimalloc asks for 2 MiB pages. With them a node takes three times as much memory at rest
/// and half as much again under load, and is no faster.
fn take_small_pages() {
    // A system that does not know this call has no huge pages.
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_thp_disable(true);
}

/// Keeps free memory for longer, unless `MIMALLOC_PURGE_DELAY` is set.
fn keep_memory() {
    if std::env::var_os("MIMALLOC_PURGE_DELAY").is_none() {
        // Only stores a number.
        #[allow(unsafe_code)]
        unsafe {
            mi_option_set(PURGE_DELAY, KEPT_MS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards the computed option number: mimalloc's own default is one second.
    #[test]
    fn the_option_is_the_one_that_is_meant() {
        #[allow(unsafe_code)]
        let before = unsafe { libmimalloc_sys::mi_option_get(PURGE_DELAY) };
        assert_eq!(before, 1000);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn pages_are_small() {
        take_small_pages();
        assert_eq!(nix::sys::prctl::get_thp_disable(), Ok(true));
    }
}
