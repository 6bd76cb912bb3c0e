//! jemalloc, the memory allocator of all servers. It is a crate of its own because linking it replaces `malloc`.

#![allow(unsafe_code)]

use std::ptr::null_mut;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Uses per-CPU arenas and keeps freed pages for ten seconds, so that queries and requests can reuse the memory that a
/// flush released. For another minute the kernel may reclaim the pages if it needs them; then they are returned to it.
///
/// If the process may use only some CPUs, jemalloc disables per-CPU arenas and prints a line. A large `narenas` would
/// prevent that, but gives each thread its own arena where the current CPU is unknown.
///
/// jemalloc reads this symbol at startup, and the environment variable `MALLOC_CONF` overrides it. Exporting a symbol
/// is `unsafe` because two symbols with the same name would clash.
#[unsafe(export_name = "malloc_conf")]
static JEMALLOC_CONF: &[u8; 62] = b"percpu_arena:percpu,dirty_decay_ms:10000,muzzy_decay_ms:60000\0";

/// Returns all freed pages to the kernel at once.
pub fn release_free_pages() {
    // The arena number 4096 selects all arenas.
    let name = c"arena.4096.purge";
    // SAFETY: the name ends with a zero byte, and this command neither reads nor writes a value.
    unsafe {
        tikv_jemalloc_sys::mallctl(name.as_ptr(), null_mut(), null_mut(), null_mut(), 0);
    }
}
