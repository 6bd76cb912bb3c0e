//! A cluster and its bucket.

use crate::bucket::*;
use crate::{joined, under_load};
use tests::cluster::Layout;
use vtstorage::engine::store::Failpoint;

/// A cluster with all days on its disks.
pub(super) fn filled(days: &Days, folder: &Path) -> (Cluster, Layout, Answers) {
    let mut layout = joined::layout().with_secret(folder);
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    let cluster = layout.clone().start();
    days.send(&cluster.insert[0], &AGES);
    let answers = days.first_answers(&cluster.select[0]);
    (cluster, layout, answers)
}

/// As in a rolling restart.
fn add_flags(cluster: &mut Cluster, at: usize, flags: &[String]) {
    assert!(cluster.storage[at].stop().success());
    cluster.storage[at].start_again_with_flags(flags);
}

#[test]
fn days_move_once_outlive_a_disk_and_are_erased_there() {
    let (_turn, days, folder) = (under_load::turn(), Days::new(), tempfile::tempdir().unwrap());
    let (mut cluster, mut layout, answers) = filled(&days, folder.path());
    for at in 0..cluster.storage.len() {
        assert_eq!(
            entries(days.bucket.path()).iter().filter(|path| path.is_dir()).count(),
            0
        );
        add_flags(&mut cluster, at, &days.flags());
        cluster.wait_in_sync();
    }
    days.wait_until_moved(&cluster, &answers);
    let report = cluster.status("/cluster/bucket");
    let oldest: u64 = (0..2).map(|day| report["days"][day]["spans"].as_u64().unwrap()).sum();
    assert_eq!(oldest, u64::from(3 * TRACES_A_DAY), "one copy: {report}");

    layout.storage_flags.extend(days.flags());
    cluster.join(&layout);
    cluster.storage[1].kill();
    cluster.storage[1].lose_disk();
    cluster.storage[1].start_again();
    wait(|| days.check(&cluster.select[0], &answers));
    cluster.wait_in_sync();
    cluster.wait_until_moved();
    wait(|| days.check(&cluster.select[0], &answers));

    let (select, spans) = (&cluster.select[0], count(&cluster.select[0]).unwrap());
    order(select, &erasure());
    wait(|| is_erased(select));
    assert_eq!(wait(|| count(select)), spans - 3);
    let folders = cluster.storage.iter().map(Server::data_dir);
    for folder in folders.chain([days.bucket.path()]) {
        assert_eq!(days.secret.files_in(folder), [] as [PathBuf; 0]);
    }
    wait(|| days.is_swept(&cluster.storage[0]));
}

#[test]
fn nodes_stop_at_each_step_of_a_move() {
    let (_turn, days, folder) = (under_load::turn(), Days::new(), tempfile::tempdir().unwrap());
    let (mut cluster, _, answers) = filled(&days, folder.path());
    // The first day that is looked at has no spans.
    let points = [
        Failpoint::BucketWritten,
        Failpoint::BucketCompared,
        Failpoint::BucketTold,
    ];
    for (at, point) in points.into_iter().enumerate() {
        let armed = format!("--debug.failpoint={}:{}", point.name(), at + 1);
        cluster.wait_in_sync();
        add_flags(&mut cluster, at, &[&days.flags()[..], &[armed]].concat());
    }
    let mut armed: Vec<usize> = (0..points.len()).collect();
    while !armed.is_empty() {
        let place = wait(|| {
            let _is_answered = days.check(&cluster.select[0], &answers);
            let stopped = armed.iter().position(|at| cluster.storage[*at].has_exited());
            stopped.ok_or_else(|| format!("none of {armed:?} stops"))
        });
        let at = armed.remove(place);
        cluster.storage[at].wait();
        cluster.storage[at].start_again_without_flag("--debug.failpoint");
    }
    days.wait_until_moved(&cluster, &answers);
}
