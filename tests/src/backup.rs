//! What a backup program does with the folders of nodes.

use crate::cluster::Cluster;
use std::path::{Path, PathBuf};
use std::process::Command;

/// All of a folder, as it is now, into another one. No file of the copy is a link to one of the original.
///
/// # Panics
/// If something cannot be copied.
pub fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status();
    assert!(copied.expect("run cp").success(), "cp from {from:?}");
}

/// Copies a snapshot of each storage node into `folder`. The result is what `Layout::restore_from` takes.
pub fn copy_snapshots(cluster: &Cluster, name: &str, folder: &Path) -> Vec<PathBuf> {
    let copies = cluster.storage.iter().enumerate().map(|(at, node)| {
        let path = folder.join(at.to_string());
        copy(&node.data_dir().join("snapshots").join(name), &path);
        path
    });
    copies.collect()
}
