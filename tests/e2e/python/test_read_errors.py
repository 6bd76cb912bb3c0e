"""I/O errors hide data only for as long as they last."""

import re
import shutil

import pytest
from backend import wait_until
from read_errors import FIRST_SECTOR, FaultyServer, compile_library
from sample_data import sample_traces, send


@pytest.fixture
def server(tmp_path):
    with FaultyServer(compile_library(tmp_path), tmp_path, "vtsingle") as server:
        server.restart()
        send(server, sample_traces(60))
        server.admin("POST", "/internal/force_flush").raise_for_status()
        yield server


def test_spans_return_although_their_loss_was_accepted(server):
    total = server.count()
    server.restart()
    with server.read_errors(".sst"):
        assert server.count() is None
        wait_until(server.damage, "no damage is recorded")
        assert server.admin("POST", "/internal/damage/accept").text == "OK\n"
        assert server.count() != total
    wait_until(lambda: server.count() == total, "the spans do not return")


def test_a_start_loses_nothing_whichever_file_is_unreadable(server, tmp_path):
    # A start moves the unflushed spans and their request ids from RocksDB's log to table files.
    send(server, sample_traces(5))
    server.restart()
    send(server, sample_traces(5))
    total = server.count()
    server.kill()
    intact = shutil.move(server.data, tmp_path / "intact")
    files = [file.name for file in (intact / "data").iterdir() if file.suffix in (".sst", ".log")]
    for name in [*files, "MANIFEST", "witness"]:
        shutil.copytree(intact, server.data, ignore=shutil.ignore_patterns("reserve"))
        with server.read_errors(name, FIRST_SECTOR):
            server.start()
            # A request would wait until the store is open.
            wait_until(lambda: re.search("trying again|ready to serve", server.log.read_text()), name)
        wait_until(lambda: server.is_ready() and server.count() == total and not server.damage(), name)
        server.kill()
        shutil.rmtree(server.data)
