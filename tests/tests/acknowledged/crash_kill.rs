//! Repeatedly sends SIGKILL at random moments under load and restarts on the same data. Every acknowledged span must be
//! stored exactly once.
//!
//! `VT_CRASH_ROUNDS` sets the number of kills. A failed run prints its seed; `VT_CRASH_SEED` repeats it with the same
//! requests and flags, and as far as possible the same timing.

use crate::{assert_log_is_clean, rounds, seed};
use std::time::Duration;
use tests::load::{self, Random, Workload};
use tests::process::{Server, ServerOptions};

const ROUNDS: u16 = 5;
const LANES: u8 = 3;

#[test]
fn acknowledged_spans_are_stored_exactly_once_after_kills() {
    let seed = seed();
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut random = Random::new(seed);
    let mut server = options(&mut random).data_dir(dir.path()).start();
    let mut loads: Vec<Workload> = Vec::new();
    for round in 1..=rounds(ROUNDS) {
        let load = Workload::new(seed, round, &[0, 0, 0, 0, 0, 1, 2]);
        run_and_kill(&mut server, &load, &mut random);
        if random.below(4) == 0 {
            server.start_and_kill(Duration::from_millis(random.below(150)));
        }
        server.start_again_with(options(&mut random).data_dir(dir.path()));
        load.check(&server);
        println!("round {round}: {}, {}", load.summary(), recovery_messages(&server));
        loads.push(load);
        load::wait_for_stored_spans(&server, loads.iter().map(Workload::stored_spans).sum());
        let load = &loads[loads.len() - 1];
        load.resend(&server, &mut random);
        load.check_by_search(&server);
        loads[random.below(round.into()) as usize].check_by_search(&server);
        assert_log_is_clean(&server);
    }
    server.kill();
    server.start_again();
    for load in &loads {
        load.check(&server);
    }
    load::wait_for_stored_spans(&server, loads.iter().map(Workload::stored_spans).sum());
    let (status, body) = server.post("/internal/force_merge", "", b"");
    assert_eq!(status, 200, "{body}");
    for load in &loads {
        load.check_by_search(&server);
    }
    assert!(server.stop().success(), "{}", server.log());
}

/// Uses small heads, so that flushes and merges are always in progress.
fn options(random: &mut Random) -> ServerOptions {
    let head = random.one_of(&["256KiB", "1MiB", "4MiB"]);
    let sync = random.one_of(&["interval", "always", "off"]);
    ServerOptions::default()
        .flag("--storage.flushInterval=1s")
        .flag(format!("--storage.maxHeadBytes={head}"))
        .flag(format!("--storage.walSync={sync}"))
        .flag(format!("--search.maxTraces={}", load::MAX_TRACES))
        // On a busy machine, slow query warnings would fail the check for a clean log.
        .flag("--search.logSlowQueryDuration=0")
}

fn run_and_kill(server: &mut Server, load: &Workload, random: &mut Random) {
    let url = server.url("");
    let acknowledged = 1 + random.below(100) as usize;
    let url = url.as_str();
    std::thread::scope(|scope| {
        for lane in 0..LANES {
            scope.spawn(move || load.run(lane, url, u16::MAX));
        }
        scope.spawn(move || load.run_flushes_and_merges(url, 60));
        let _stop = load.stop_on_drop();
        load.wait_for_acknowledged(acknowledged);
        // This sleep only randomizes the moment of the kill; it does not wait for anything.
        std::thread::sleep(Duration::from_micros(random.below(40_000)));
        load.expect_exit();
        server.kill();
    });
}

/// Returns the log messages about unfinished work that recovery found.
fn recovery_messages(server: &Server) -> String {
    let log = server.log();
    let patterns = [
        "replayed the WAL",
        "incomplete blocks",
        "partition that was partly created",
    ];
    let lines = log
        .lines()
        .filter(|line| patterns.iter().any(|text| line.contains(text)));
    lines
        .map(|line| line.rsplit("  ").next().unwrap_or(line))
        .collect::<Vec<_>>()
        .join("; ")
}
