def pytest_configure(config):
    # CI runs the other tests without the binaries, and only if their inputs have changed: see scripts/test.sh.
    config.addinivalue_line("markers", "binaries: runs binaries from VT_BIN_DIR")
