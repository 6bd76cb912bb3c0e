#!/usr/bin/env bash
# Sends generated queries and vtctl commands to the previous release and to the current binaries: see
# tests/released/README.md. Building the release takes minutes, so this runs only with TEST_LONG. Needs VT_BIN_DIR; arguments go to pytest.
set -euo pipefail
[ -n "${TEST_LONG:-}" ] || exit 0
cd "$(dirname "${BASH_SOURCE[0]}")"
: "${VT_BIN_DIR:?set it to the directory of the built binaries}"
# shellcheck source=tests/e2e/support/skip.sh
. support/skip.sh

if ! python3 -c 'import pytest, yaml' 2>/dev/null; then
  skip 'all tests' 'needs pytest and PyYAML (PyPI)'
  exit 0
fi

PREVIOUS_RELEASE_BIN_DIR=$(../../scripts/build-old-binaries.sh b8b66cee) # 0.7.0
export PREVIOUS_RELEASE_BIN_DIR PYTHONDONTWRITEBYTECODE=1 no_proxy=127.0.78.1 NO_PROXY=127.0.78.1
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
# SIGINT makes pytest run its teardown, which stops the servers.
timeout --foreground --signal=INT --kill-after=30 1500 \
  python3 -m pytest -p no:cacheprovider --basetemp="$scratch/pytest" -q -s -rsfE \
  observability/test_previous_release.py "$@"
