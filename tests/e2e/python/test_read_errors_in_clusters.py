"""I/O errors on the storage nodes of a cluster."""

import contextlib

from backend import wait_until
from read_errors import FaultyServer, compile_library
from sample_data import sample_traces, send


@contextlib.contextmanager
def cluster(directory):
    """Yields the storage nodes, whose spans are in blocks and in no cache, and a select node."""
    library = compile_library(directory)
    with contextlib.ExitStack() as stack:
        programs = ["vtstorage"] * 3 + ["vtinsert", "vtselect"]
        servers = [stack.enter_context(FaultyServer(library, directory / str(n), program)) for n, program in enumerate(programs)]
        *storage, insert, select = servers
        peers = ",".join(node.address for node in storage)
        for node in storage:
            node.flags += [f"--cluster.peers={peers}", f"--cluster.advertiseAddr={node.address}", "--cluster.epochGrace=1s"]
        for node in (insert, select):
            node.flags.append(f"--storageNode={peers}")
        start_all(servers)
        wait_until(lambda: storage[0].http.get("/cluster/in_sync?wait=1s").is_success, "the cluster is not in sync")
        send(insert, sample_traces(200))
        for node in storage:
            node.admin("POST", "/internal/force_flush").raise_for_status()
        total = select.count()
        start_all(storage)
        yield storage, select, total


def start_all(servers):
    for server in servers:
        server.start()
    wait_until(lambda: all(server.is_ready() for server in servers), "the nodes do not come up")


def test_all_nodes_recover_from_errors_that_they_had_together(tmp_path):
    with cluster(tmp_path) as (storage, select, total):
        with contextlib.ExitStack() as faults:
            for node in storage:
                faults.enter_context(node.read_errors(".sst"))
            wait_until(lambda: select.count() is None and all(node.damage() for node in storage), "no damage is recorded")
        wait_until(lambda: not any(node.damage() for node in storage), "the damage stays")
        wait_until(lambda: select.count() is not None, "queries keep failing")
        assert select.count() == total


def test_a_bad_file_is_repaired_and_cannot_be_accepted_while_a_replica_exists(tmp_path):
    with cluster(tmp_path) as (storage, select, total):
        node, other, _ = storage
        chunks = max((node.data / "data").glob("*.sst"), key=lambda file: file.stat().st_size)
        with node.read_errors(chunks.name):
            other.kill()
            wait_until(lambda: select.count() != total and node.damage(), "no damage is recorded")
            assert node.admin("POST", "/internal/damage/accept").status_code == 409
            other.restart()
            wait_until(lambda: not node.damage(), "the damage is not repaired")
            wait_until(lambda: select.count() == total, "spans are missing")
