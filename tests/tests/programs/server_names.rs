//! Packages contain only the binary of `vtsingle`. Under the name of another server, it is that server.

use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;
use tests::cluster::ClusterLayout;
use tests::load::Workload;
use tests::process::binary_path;

const CLUSTER_SERVERS: [&str; 3] = ["vtstorage", "vtinsert", "vtselect"];

/// Returns a folder with a hard link to `vtsingle` under each name.
fn link_as(names: &[&str]) -> TempDir {
    let binary = binary_path("vtsingle");
    // A hard link must be on the same file system.
    let folder = tempfile::tempdir_in(binary.parent().unwrap()).unwrap();
    for name in names {
        std::fs::hard_link(&binary, folder.path().join(name)).unwrap();
    }
    folder
}

fn stdout(command: &mut Command) -> String {
    let output = command.env_clear().output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn server_name(command: &mut Command) -> String {
    let version = stdout(command.arg("--version"));
    version.split(' ').next().unwrap().to_owned()
}

#[test]
fn each_name_has_the_help_and_version_of_its_own_binary() {
    let folder = link_as(&CLUSTER_SERVERS);
    for name in CLUSTER_SERVERS {
        for flag in ["-h", "--help", "--version"] {
            let print = |binary: &Path| stdout(Command::new(binary).arg(flag));
            assert_eq!(print(&folder.path().join(name)), print(&binary_path(name)));
        }
    }
}

#[test]
fn a_server_keeps_its_role_if_it_is_renamed_linked_or_retitled() {
    let folder = link_as(&["vtsingle", "vtselect", "vtstorage-0.7.0", "old-vtinsert", "traces"]);
    let path = |name: &str| folder.path().join(name);
    symlink(path("vtselect"), path("queries")).unwrap();
    symlink(path("vtsingle"), path("vtinsert")).unwrap();
    symlink(path("vtselect"), path("vtselect-for-vtstorage")).unwrap();
    std::fs::create_dir(path("vtstorage")).unwrap();
    symlink(path("traces"), path("vtstorage/server")).unwrap();
    for (name, expected) in [
        ("vtstorage-0.7.0", "vtstorage"),
        ("old-vtinsert", "vtinsert"),
        ("vtselect-for-vtstorage", "vtselect"),
        ("traces", "vtsingle"),
        ("queries", "vtselect"),
        ("vtinsert", "vtinsert"),
        ("vtstorage/server", "vtsingle"),
    ] {
        assert_eq!(server_name(&mut Command::new(path(name))), expected, "{name}");
    }
    assert_eq!(server_name(Command::new(path("vtselect")).arg0("worker")), "vtselect");
}

#[test]
fn the_links_form_a_cluster_and_report_their_own_names() {
    let folder = link_as(&CLUSTER_SERVERS);
    let layout = ClusterLayout {
        storage: 1,
        binary_dir: Some(folder.path().to_owned()),
        ..ClusterLayout::default().replication_factor(1)
    };
    let cluster = layout.start();
    let load = Workload::new(1, 1, &[0]).light();
    load.run(0, &cluster.insert[0].url(""), 3);
    load.check(&cluster.select[0]);
    let nodes = [&cluster.storage[0], &cluster.insert[0], &cluster.select[0]];
    for (name, node) in CLUSTER_SERVERS.into_iter().zip(nodes) {
        let process_name = std::fs::read_to_string(format!("/proc/{}/comm", node.pid())).unwrap();
        assert_eq!(process_name.trim_end(), name);
        node.wait_for_log(&format!("starting {name}"));
        let series = format!(r#"vt_app_version{{app="{name}","#);
        assert!(node.get("/metrics").1.contains(&series), "{name}");
    }
}
