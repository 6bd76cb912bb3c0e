//! Process statistics from Linux's `/proc/self`, under the metric names that Prometheus clients use. Values that the
//! kernel does not report are omitted.

use procfs::WithCurrentSystemInfo as _;
use procfs::process::Process;
use rustix::process::{Resource, getrlimit};
use std::fmt::Write;

/// Appends the statistics in the Prometheus text format.
pub(super) fn render(text: &mut String) {
    let Ok(process) = Process::myself() else { return };
    let mut write = |name: &str, help: &str, value: f64| {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        // Writing to a String cannot fail.
        let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n");
    };
    if let Ok(stat) = process.stat() {
        let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
        let total = seconds(stat.utime + stat.stime);
        write("process_cpu_seconds_total", "Total user and system CPU time", total);
        write("process_cpu_seconds_user_total", "User CPU time", seconds(stat.utime));
        write(
            "process_cpu_seconds_system_total",
            "System CPU time",
            seconds(stat.stime),
        );
        let resident = stat.rss_bytes().get() as f64;
        write("process_resident_memory_bytes", "Resident memory size", resident);
        write("process_virtual_memory_bytes", "Virtual memory size", stat.vsize as f64);
        write("process_num_threads", "Number of threads", stat.num_threads as f64);
    }
    if let Some(kib) = process.status().ok().and_then(|status| status.vmhwm) {
        write(
            "process_resident_memory_peak_bytes",
            "Peak resident memory size since the process started",
            kib as f64 * 1024.0,
        );
    }
    if let Ok(count) = process.fd_count() {
        write(
            "process_open_fds",
            "Open file descriptors, including connections",
            count as f64,
        );
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        write(
            "process_max_fds",
            "Maximum number of open file descriptors",
            limit as f64,
        );
    }
    if let Ok(io) = process.io() {
        write(
            "process_io_storage_read_bytes_total",
            "Bytes read from disks",
            io.read_bytes as f64,
        );
        write(
            "process_io_storage_written_bytes_total",
            "Bytes written to disks",
            io.write_bytes as f64,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics_of_this_process_are_plausible() {
        let mut text = String::new();
        render(&mut text);
        for (name, minimum) in [
            ("process_cpu_seconds_total ", 0.0),
            ("process_resident_memory_bytes ", 1e6),
            ("process_resident_memory_peak_bytes ", 1e6),
            ("process_virtual_memory_bytes ", 1e6),
            ("process_num_threads ", 1.0),
            ("process_open_fds ", 1.0),
            ("process_max_fds ", 3.0),
        ] {
            let value = text.lines().find_map(|line| line.strip_prefix(name)).expect(name);
            assert!(value.parse::<f64>().unwrap() >= minimum, "{name}in:\n{text}");
        }
        assert!(text.contains("# TYPE process_cpu_seconds_total counter\n"), "{text}");
    }
}
