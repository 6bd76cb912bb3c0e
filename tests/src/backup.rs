//! Copies node directories, as a backup tool would.

use crate::cluster::Cluster;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Recursively copies the current contents of `from` into `to`. The copy shares no hard links with the original.
///
/// # Panics
/// If the copy fails.
pub fn copy_dir(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status();
    assert!(status.expect("run cp").success(), "cp from {from:?}");
}

/// Copies the snapshot `name` of each storage node into `folder`. Returns the paths for `ClusterLayout::restore_from`.
pub fn copy_snapshots(cluster: &Cluster, name: &str, folder: &Path) -> Vec<PathBuf> {
    let copies = cluster.storage.iter().enumerate().map(|(index, node)| {
        let path = folder.join(index.to_string());
        copy_dir(&node.data_dir().join("snapshots").join(name), &path);
        path
    });
    copies.collect()
}
