//! Runs the two procedures of `docs/operate/restore.md` as written.

use super::config::SharedConfig;
use super::original::{FIRST_BACKUP, Original};
use std::fs;
use tests::deployment::{Deployment, Topology};
use tests::documents::{ManualPage, OperatorShell};

const PAGE: &str = "operate/restore.md";

/// Starts new nodes with the original's configuration and the keys that the manual lists below `heading`.
fn start_as_documented(config: &SharedConfig, heading: &str) -> Deployment {
    let keys = ManualPage::open(PAGE).code_blocks(heading, "toml").concat();
    let (for_all, for_clusters) = keys.split_once("# Only in a cluster").expect("a comment");
    let backup = format!("{}/{FIRST_BACKUP}", config.backup_url());
    let mut restored = config.spawn_with(|options, index, addrs| {
        let mut text = for_all.replace("s3://my-backups/vt/20261220T030000Z", &backup);
        if config.topology == Topology::Cluster {
            text += &format!("#{for_clusters}")
                .replace("restoreNode = 0", &format!("restoreNode = {index}"))
                .replace("advertiseAddr = \"r1", &format!("advertiseAddr = \"r{}", index + 1));
        }
        for (number, addr) in (1..).zip(addrs) {
            text = text.replace(&format!("r{number}:10491"), &addr.to_string());
        }
        let file = config.path(format!("{}.toml", addrs[index].port()));
        fs::write(&file, text).unwrap();
        // The test's own `--storageDataPath` takes precedence over the file.
        options.flag(format!("--config={}", file.display()))
    });
    restored.wait_until_ready();
    restored
}

/// Runs the commands below `heading` on a deployment, and returns their output.
fn run_commands(deployment: &Deployment, heading: &str) -> String {
    let commands = ManualPage::open(PAGE).commands(heading).concat();
    // A dry run exits with status 1.
    let commands = commands.replace("# dry run", "|| [ $? = 1 ]");
    let shell = OperatorShell::for_node(deployment.storage()[0].http_addr());
    shell.run(&format!("SELECT={}\n{commands}", deployment.select().http_addr()))
}

fn run_both_procedures(topology: Topology) {
    let mut original = Original::start(topology);
    original.erase_one_trace();
    let baseline = original.baseline();
    let expected_count = format!(r#"{{"spans":"{}"}}"#, original.trace_ids(0).len());

    let copy = start_as_documented(&original.config.with_new_secret(), "Test a restore");
    let output = run_commands(&copy, "Test a restore");
    assert!(output.contains(&expected_count), "{output}");
    drop(copy);
    original.check(&baseline);

    original.deployment.kill();
    original.deployment = start_as_documented(&original.config, "Replace a lost deployment");
    // Repeating the steps must do no harm.
    for _ in 0..2 {
        let output = run_commands(&original.deployment, "Replace a lost deployment");
        assert!(output.contains(&expected_count), "{output}");
        original.wait_until_tiered();
        original.check_spans();
    }
    original.check_backups();
}

#[test]
fn a_single_node_is_restored_as_documented() {
    run_both_procedures(Topology::Single);
}

mod long {
    use super::*;

    #[test]
    fn a_cluster_is_restored_as_documented() {
        run_both_procedures(Topology::Cluster);
    }
}
