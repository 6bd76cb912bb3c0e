//! Days move whole, and are thinned in the bucket by rules that come later.

mod long {
    use super::super::*;
    use common::cluster::BucketReport;
    use common::date::Date;
    use std::path::PathBuf;
    use tests::backup::copy_snapshots;
    use tests::vtctl::{vtctl, vtctl_json};
    use vtstorage::engine::store::Failpoint;

    fn flags(bucket: &Path) -> [String; 3] {
        let url = format!("--bucket.url=file://{}", bucket.display());
        [url, "--bucket.after=2d".into(), "--bucket.localCopyPeriod=0s".into()]
    }

    fn in_bucket(cluster: &Cluster) -> BucketReport {
        let reports = cluster.storage.iter().filter_map(report);
        let newest = reports.max_by_key(|report| report.version);
        newest.and_then(|report| report.bucket).unwrap_or_default()
    }

    /// The objects of a day in the cluster's own folder.
    fn objects(cluster: &Cluster, bucket: &Path, day: u32) -> Vec<PathBuf> {
        let folder = in_bucket(cluster).folder.unwrap_or_default();
        let entries = std::fs::read_dir(bucket.join(folder).join(Date(day).to_string()));
        let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
        paths
            .filter(|path| path.extension() == Some("spans".as_ref()))
            .collect()
    }

    fn wait_for_one_edition(cluster: &Cluster, bucket: &Path, day: u32) {
        cluster.wait("the bucket has one edition and nothing else", || {
            let objects = objects(cluster, bucket, day).into_iter();
            let stored: u64 = objects.filter_map(|path| Some(path.metadata().ok()?.len())).sum();
            (in_bucket(cluster).days.get(&day)).is_some_and(|size| (size.bytes, size.hidden_bytes) == (stored, 0))
        });
    }

    /// A cluster whose days have left its disks, although the replicas of the first one differed.
    fn moved(layout: &mut Layout, bucket: &Path, more: &[String]) -> (Cluster, Days) {
        let (mut cluster, days) = filled(layout);
        store_on_one_replica(&cluster, &days);
        layout.storage_flags.extend(flags(bucket));
        for at in 0..cluster.storage.len() {
            assert!(cluster.storage[at].stop().success());
            cluster.storage[at].start_again_with_flags(&[&flags(bucket)[..], more].concat());
            cluster.wait_in_sync();
        }
        cluster.wait("the days have moved", || {
            days.check(&cluster);
            in_bucket(&cluster).on_disks_from > days.first + 2
        });
        (cluster, days)
    }

    /// Starts the first node that stops again, without its failpoint.
    fn await_stop(cluster: &mut Cluster, days: &Days) {
        let stopped = || cluster.storage.iter().position(Server::has_exited);
        cluster.wait("a node stops", || {
            // Whatever is complete meanwhile is right.
            days.check(cluster);
            stopped().is_some()
        });
        let at = stopped().unwrap();
        cluster.storage[at].wait();
        cluster.storage[at].start_again_without_flag("--debug.failpoint");
    }

    #[test]
    fn leaders_are_killed_meanwhile_and_an_undo_brings_back_all_that_is_not_erased() {
        let (_turn, folder, bucket) = (
            under_load::turn(),
            tempfile::tempdir().unwrap(),
            tempfile::tempdir().unwrap(),
        );
        let armed = format!("--debug.failpoint={}:2", Failpoint::BucketEditionWritten.name());
        let (mut cluster, mut days) = moved(&mut layout(folder.path()), bucket.path(), &[armed]);
        let (first, second) = (days.first, days.first + 1);
        order(&cluster, &rules());
        // Each day has several runs. The leader stops after the second, and the others wherever they are then.
        await_stop(&mut cluster, &days);
        for at in 0..cluster.storage.len() {
            cluster.storage[at].kill();
            cluster.storage[at].start_again_without_flag("--debug.failpoint");
        }
        days.wait_for(&cluster, &[first, second]);

        let thinned = days.expected(&[first, second]);
        days.erased = (0..TRACES).find(|trace| days.day_of(*trace) == first && !thinned.contains_key(trace));
        let (filter, addr) = (id_of(days.erased.unwrap()), cluster.select[0].http_addr());
        cluster.wait_in_sync();
        let words = format!("erase traces --logsql trace_id:={filter} --addr {addr} --count 1 --yes");
        vtctl_json(&words.split(' ').collect::<Vec<_>>());
        order(&cluster, &KeepOrder::Undo { day: first });
        order(&cluster, &KeepOrder::Confirm { day: second });
        for day in [first, second] {
            wait_for_one_edition(&cluster, bucket.path(), day);
        }
        days.wait_for(&cluster, &[second]);
    }

    #[test]
    fn a_restored_copy_changes_nothing_of_the_first_cluster_and_a_lost_object_is_given_up() {
        let (_turn, folder, bucket) = (
            under_load::turn(),
            tempfile::tempdir().unwrap(),
            tempfile::tempdir().unwrap(),
        );
        let (mut layout, bucket) = (layout(folder.path()), bucket.path());
        let (cluster, days) = moved(&mut layout, bucket, &[]);
        let addr = cluster.storage[0].http_addr().to_string();
        vtctl_json(&["snapshot", "create", "monday", "--addr", &addr]);
        let restore_from = copy_snapshots(&cluster, "monday", folder.path());
        let before = objects(&cluster, bucket, days.first);

        let restored = Layout { restore_from, ..layout }.start();
        days.wait_for(&restored, &[]);
        let other = restored.storage[0].http_addr().to_string();
        for change in ["retention=1d", "bin=empty"] {
            vtctl_json(&["settings", change, "--yes", "--addr", &other]);
        }
        restored.wait("its days are gone", || {
            let report = in_bucket(&restored);
            report.days.is_empty() && report.folder.is_some() && report.folder != in_bucket(&cluster).folder
        });
        drop(restored);
        assert!(!before.is_empty() && before.iter().all(|path| path.exists()));
        days.wait_for(&cluster, &[]);

        let (date, spans) = (
            Date(days.first).to_string(),
            in_bucket(&cluster).days[&days.first].spans,
        );
        std::fs::remove_file(&before[0]).unwrap();
        let asked = vtctl(&["repair", "bucket", &date, "--addr", &addr], &[]);
        let said = [asked.stdout, asked.stderr].concat();
        assert!(said.contains(&format!(" of the {spans} spans of {date}")), "{said}");
        vtctl_json(&["repair", "bucket", &date, "--addr", &addr, "--yes"]);
        let left = || in_bucket(&cluster).days[&days.first].spans;
        cluster.wait("the object is given up", || left() < spans);
        assert!(
            left() > 0 && said.contains(&format!("{} of the", spans - left())),
            "{said}"
        );
        cluster.wait("answers are complete", || seen(&cluster).is_some());
    }
}
