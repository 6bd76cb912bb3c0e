#!/usr/bin/env bash
# Sends spans through a real OpenTelemetry Collector: overload, crashes and TLS mismatches. The Collector is built from source, so this runs
# only with TEST_LONG. Needs VT_BIN_DIR; arguments go to pytest.
set -euo pipefail
[ -n "${TEST_LONG:-}" ] || exit 0
cd "$(dirname "${BASH_SOURCE[0]}")"
: "${VT_BIN_DIR:?set it to the directory of the built binaries}"
# shellcheck source=tests/e2e/support/skip.sh
. support/skip.sh

if ! python3 -c 'import pytest, yaml' 2>/dev/null || ! ../../scripts/setup.sh collector; then
  skip 'all tests' 'needs pytest and PyYAML (PyPI), and the Collector, which scripts/setup.sh builds with Go 1.26 or later'
  exit 0
fi

export COLLECTOR_BINARY=${VT_CACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/vt}/collector/current/otelcol
export PYTHONDONTWRITEBYTECODE=1 no_proxy=127.0.78.1 NO_PROXY=127.0.78.1
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
# SIGINT makes pytest run its teardown, which stops the servers.
timeout --foreground --signal=INT --kill-after=30 900 \
  python3 -m pytest -p no:cacheprovider --basetemp="$scratch/pytest" -q -rsfE collector "$@"
