//! Spans reveal what people did with the traced services, so other users of the host must not be able to read them.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tests::process::Server;
use tests::sample;

#[test]
fn stored_files_are_readable_only_by_their_owner() {
    let server = Server::new();
    server.send_otlp_json(&sample::trace("0af7651916cd43dd8448eb211c80319c", "shop", 5));
    let (status, body) = server.post("/internal/force_flush", "", b"");
    assert_eq!(status, 200, "{body}");
    assert_owner_only(server.data_dir());
}

/// Asserts recursively that nothing in `folder` has group or other permissions.
fn assert_owner_only(folder: &Path) {
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        // The store may delete files concurrently.
        let Ok(metadata) = path.metadata() else { continue };
        assert_eq!(metadata.permissions().mode() & 0o077, 0, "{}", path.display());
        if metadata.is_dir() {
            assert_owner_only(&path);
        }
    }
}
