//! Infrastructure that every binary needs, and that knows nothing about requests or clusters: flags and configuration
//! files, logs and metrics, name resolution, TLS, retries, atomic files, and the resource limits of the process.

pub mod atomic_file;
pub mod backoff;
pub mod config;
#[cfg(all(target_os = "linux", target_arch = "x86_64", target_feature = "avx2"))]
mod cpu_check;
pub mod dns;
pub mod error_code;
pub mod exit;
pub mod fair_semaphore;
pub mod memory;
pub mod open_files;
pub mod reload;
pub mod rpc_status;
pub mod similar_names;
pub mod telemetry;
pub mod tls;
pub mod version;
