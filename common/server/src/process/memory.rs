//! Settings for jemalloc, the memory allocator of all binaries. It reads them from the symbol `malloc_conf` at startup;
//! the environment variable `MALLOC_CONF` overrides them. Exporting a symbol is `unsafe` because two symbols with the
//! same name would clash.

/// Uses per-CPU arenas and keeps freed pages for ten seconds, so that queries and requests can reuse the memory that a
/// flush released. For another minute the kernel may reclaim the pages if it needs them; then they are returned to it.
#[allow(unsafe_code)]
#[unsafe(export_name = "malloc_conf")]
static JEMALLOC_CONF: &[u8; 62] = b"percpu_arena:percpu,dirty_decay_ms:10000,muzzy_decay_ms:60000\0";
