//! Full partitions move to the bucket, and retention rules that are set later downsample them there.

mod long {
    use crate::downsampling::*;
    use common_cluster::TieringReport;
    use common_model::date::Date;
    use std::path::PathBuf;
    use tests::backup::copy_snapshots;
    use tests::vtctl::{vtctl, vtctl_json};
    use vtstorage_engine::store::Failpoint;

    fn flags(bucket: &Path) -> [String; 3] {
        let url = format!("--bucket.url=file://{}", bucket.display());
        [url, "--bucket.after=2d".into(), "--bucket.localCopyPeriod=0s".into()]
    }

    fn tiering_report(cluster: &Cluster) -> TieringReport {
        let reports = cluster.storage.iter().filter_map(report);
        let newest = reports.max_by_key(|report| report.version);
        newest.and_then(|report| report.tiering).unwrap_or_default()
    }

    /// Returns the span objects of a partition in the cluster's own folder.
    fn objects(cluster: &Cluster, bucket: &Path, day: Date) -> Vec<PathBuf> {
        let folder = tiering_report(cluster).folder.unwrap_or_default();
        let entries = std::fs::read_dir(bucket.join(folder).join(day.to_string()));
        let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
        paths
            .filter(|path| path.extension() == Some("spans".as_ref()))
            .collect()
    }

    fn wait_for_single_variant(cluster: &Cluster, bucket: &Path, day: Date) {
        cluster.wait("the bucket holds only one copy of the partition", || {
            let objects = objects(cluster, bucket, day).into_iter();
            let stored: u64 = objects.filter_map(|path| Some(path.metadata().ok()?.len())).sum();
            (tiering_report(cluster).days.get(&day)).is_some_and(|size| (size.bytes, size.hidden_bytes) == (stored, 0))
        });
    }

    /// Starts a cluster and waits until its partitions are evicted from disk, although the replicas of the first
    /// partition have diverged.
    fn start_tiered_cluster(
        layout: &mut ClusterLayout,
        bucket: &Path,
        extra_flags: &[String],
    ) -> (Cluster, DownsamplingFixture) {
        let (mut cluster, fixture) = start_cluster_with_spans(layout);
        store_on_one_replica(&cluster, &fixture);
        layout.storage_flags.extend(flags(bucket));
        for node in 0..cluster.storage.len() {
            assert!(cluster.storage[node].stop().success());
            cluster.storage[node].start_again_with_flags(&[&flags(bucket)[..], extra_flags].concat());
            cluster.wait_in_sync();
        }
        cluster.wait("the partitions are in object storage", || {
            fixture.check(&cluster);
            tiering_report(&cluster).first_day_on_disk > fixture.first_day + 2
        });
        (cluster, fixture)
    }

    /// Waits until the partitions are downsampled, makes that final, and moves them to the bucket. Each node restarts
    /// for that, without waiting for rebalancing.
    fn downsample_and_tier(cluster: &mut Cluster, fixture: &DownsamplingFixture, bucket: &Path) {
        let both = [fixture.first_day, fixture.first_day + 1];
        send_admin_request(cluster, &set_rules_request());
        fixture.wait_for(cluster, &both);
        for day in fixture.first_day.through(fixture.first_day + 2) {
            send_admin_request(cluster, &DownsamplingRequest::Confirm { day });
        }
        for node in 0..cluster.storage.len() {
            cluster.wait("a node may be stopped", || {
                cluster.storage[node].get("/cluster/in_sync?allow_rebalancing=true").0 == 200
            });
            assert!(cluster.storage[node].stop().success());
            // The other replicas have the downsampled copy too, including those that lack the newest epoch.
            fixture.wait_for(cluster, &both);
            cluster.storage[node].start_again_with_flags(&flags(bucket));
        }
        cluster.wait("the partitions are in object storage", || {
            fixture.check(cluster);
            tiering_report(cluster).first_day_on_disk > fixture.first_day + 2
        });
        fixture.wait_for(cluster, &both);
    }

    /// Transfers take precedence on a nearly full disk, and the test must not depend on the machine's.
    fn layout_without_disk_pressure(folder: &Path) -> ClusterLayout {
        let mut layout = layout(folder);
        layout.storage_flags.push("--cluster.maxDiskUsagePercent=0".to_owned());
        layout
    }

    #[test]
    fn partitions_are_downsampled_and_tiered_during_rebalancing() {
        let _turn = under_load::acquire_cluster_permit();
        let folder = tempfile::tempdir().unwrap();
        let bucket = tempfile::tempdir().unwrap();
        let mut layout = layout_without_disk_pressure(folder.path());
        let (mut cluster, fixture) = start_cluster_with_spans(&layout);
        // Today's spans stay on the disks, so at this rate rebalancing cannot end.
        let load = under_load::heavy_load(71);
        under_load::preload(&cluster, &load, 200);
        layout
            .storage_flags
            .push("--cluster.transferBytesPerSecond=10".to_owned());
        cluster.join(&layout);
        crate::killed_in_transfer::wait_for_transfer(&cluster);
        downsample_and_tier(&mut cluster, &fixture, bucket.path());
        assert!(cluster.status("/cluster/transfers")["slots_left"].as_u64() > Some(0));

        cluster.storage[3].kill();
        cluster.storage[3].start_again_without_flag("--cluster.transferBytesPerSecond");
        cluster.wait("rebalancing has finished", || {
            cluster.storage[0].get("/cluster/in_sync").0 == 200
        });
        fixture.wait_for(&cluster, &[fixture.first_day, fixture.first_day + 1]);
        load.check(&cluster.select[0]);
    }

    #[test]
    fn kept_history_moves_only_where_a_due_partition_has_spans_from_after_the_join() {
        let _turn = under_load::acquire_cluster_permit();
        let folder = tempfile::tempdir().unwrap();
        let bucket = tempfile::tempdir().unwrap();
        let layout = layout_without_disk_pressure(folder.path());
        let (mut cluster, fixture) = start_cluster_with_spans(&layout);
        cluster.admin_request("/cluster/transfers/keep_history", &Value::Null);
        cluster.join(&layout);
        let kept_slots = |cluster: &Cluster| {
            let response = cluster.status("/cluster/slots");
            let slots = response["slots"].as_array().unwrap().iter();
            slots
                .filter(|slot| slot["history"].as_array().unwrap().len() > 1)
                .count()
        };
        cluster.wait("the new node receives all writes of its slots", || {
            let has_joined = kept_slots(&cluster) > 0;
            let transfers = cluster.status("/cluster/transfers");
            has_joined && transfers["sealed"].as_u64().map(|sealed| sealed + 1) == transfers["epoch"].as_u64()
        });
        let kept_before = kept_slots(&cluster);
        // A slot only moves if one of its partitions has spans from both before and after the join. All these traces
        // have failed, so the rules keep them.
        let slots = cluster.status("/cluster/slots")["slots"].as_array().unwrap().len() as u16;
        let location = |trace: u64| (fixture.day_of(trace), Slot::for_trace(trace_id(trace), slots));
        let late_traces = (0..TRACES).step_by(10).take(20).map(|old| {
            let mut candidates = (TRACES * (old + 1)..).step_by(10);
            candidates.find(|late| location(*late) == location(old)).unwrap()
        });
        let late = fixture.request_for_service("late", late_traces);
        assert_eq!(cluster.insert[0].post_protobuf("/v1/traces", &late).0, 200);
        downsample_and_tier(&mut cluster, &fixture, bucket.path());
        assert!((1..kept_before).contains(&kept_slots(&cluster)));
        let (status, rows) = cluster.select[0].get("/select/logsql/query?query=%22resource_attr:service.name%22:late");
        assert_eq!((status, rows.lines().count()), (200, 60));
    }

    /// Waits for the first node to crash, and restarts it without its failpoint.
    fn restart_first_crashed_node(cluster: &mut Cluster, fixture: &DownsamplingFixture) {
        let crashed = || cluster.storage.iter().position(Server::has_exited);
        cluster.wait("a node stops", || {
            // Every complete response in the meantime must be correct.
            fixture.check(cluster);
            crashed().is_some()
        });
        let node = crashed().unwrap();
        cluster.storage[node].wait();
        cluster.storage[node].start_again_without_flag("--debug.failpoint");
    }

    #[test]
    fn downsampling_survives_leader_crashes_and_undo_restores_all_but_erased_traces() {
        let _turn = under_load::acquire_cluster_permit();
        let folder = tempfile::tempdir().unwrap();
        let bucket = tempfile::tempdir().unwrap();
        let failpoint_flag = format!("--debug.failpoint={}:2", Failpoint::ColdVariantWritten.name());
        let (mut cluster, mut fixture) =
            start_tiered_cluster(&mut layout(folder.path()), bucket.path(), &[failpoint_flag]);
        let first = fixture.first_day;
        let second = fixture.first_day + 1;
        send_admin_request(&cluster, &set_rules_request());
        // Each partition has several runs. The leader crashes after the second run, and the other nodes are killed
        // wherever they are at that point.
        restart_first_crashed_node(&mut cluster, &fixture);
        for node in 0..cluster.storage.len() {
            cluster.storage[node].kill();
            cluster.storage[node].start_again_without_flag("--debug.failpoint");
        }
        fixture.wait_for(&cluster, &[first, second]);

        let downsampled = fixture.expected(&[first, second]);
        fixture.erased_trace =
            (0..TRACES).find(|trace| fixture.day_of(*trace) == first && !downsampled.contains_key(trace));
        let filter = trace_id(fixture.erased_trace.unwrap());
        let addr = cluster.select[0].http_addr();
        cluster.wait_in_sync();
        let command = format!("erase traces --logsql trace_id:={filter} --addr {addr} --count 1 --yes");
        vtctl_json(&command.split(' ').collect::<Vec<_>>());
        send_admin_request(&cluster, &DownsamplingRequest::Undo { day: first });
        send_admin_request(&cluster, &DownsamplingRequest::Confirm { day: second });
        for day in [first, second] {
            wait_for_single_variant(&cluster, bucket.path(), day);
        }
        fixture.wait_for(&cluster, &[second]);
    }

    #[test]
    fn a_restored_cluster_leaves_the_original_intact_and_a_lost_object_can_be_discarded() {
        let _turn = under_load::acquire_cluster_permit();
        let folder = tempfile::tempdir().unwrap();
        let bucket = tempfile::tempdir().unwrap();
        let mut layout = layout(folder.path());
        let bucket = bucket.path();
        let (cluster, fixture) = start_tiered_cluster(&mut layout, bucket, &[]);
        let addr = cluster.storage[0].http_addr().to_string();
        vtctl_json(&["snapshot", "create", "monday", "--addr", &addr]);
        let restore_from = copy_snapshots(&cluster, "monday", folder.path());
        let before = objects(&cluster, bucket, fixture.first_day);

        let restored = ClusterLayout { restore_from, ..layout }.start();
        fixture.wait_for(&restored, &[]);
        let other = restored.storage[0].http_addr().to_string();
        vtctl_json(&["settings", "retention=1d", "--yes", "--addr", &other]);
        vtctl_json(&["discard-trash", "--yes", "--addr", &other]);
        restored.wait("the restored cluster has dropped its cold partitions", || {
            let report = tiering_report(&restored);
            report.days.is_empty() && report.folder.is_some() && report.folder != tiering_report(&cluster).folder
        });
        drop(restored);
        assert!(!before.is_empty() && before.iter().all(|path| path.exists()));
        fixture.wait_for(&cluster, &[]);

        let date = fixture.first_day.to_string();
        let spans = tiering_report(&cluster).days[&fixture.first_day].spans;
        std::fs::remove_file(&before[0]).unwrap();
        let preview = vtctl(&["bucket", "discard", &date, "--addr", &addr], &[]);
        let output = [preview.stdout, preview.stderr].concat();
        assert!(output.contains(&format!(" of the {spans} spans of {date}")), "{output}");
        vtctl_json(&["bucket", "discard", &date, "--addr", &addr, "--yes"]);
        let remaining_spans = || tiering_report(&cluster).days[&fixture.first_day].spans;
        cluster.wait("the lost object is discarded", || remaining_spans() < spans);
        assert!(
            remaining_spans() > 0 && output.contains(&format!("{} of the", spans - remaining_spans())),
            "{output}"
        );
        cluster.wait("responses are complete", || query_visible_traces(&cluster).is_some());
    }
}
