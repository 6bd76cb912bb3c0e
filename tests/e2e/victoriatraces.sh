#!/usr/bin/env bash
# Compares vt with the VictoriaTraces binary in VICTORIATRACES_BIN: see docs/internals/conformance.md. Runs only with TEST_LONG.
# Needs VT_BIN_DIR; arguments go to pytest.
set -euo pipefail
[ -n "${TEST_LONG:-}" ] || exit 0
cd "$(dirname "${BASH_SOURCE[0]}")"
: "${VT_BIN_DIR:?set it to the directory of the built binaries}"
# shellcheck source=tests/e2e/support/skip.sh
. support/skip.sh

if [ -z "${VICTORIATRACES_BIN:-}" ]; then
  skip 'all tests' 'needs a VictoriaTraces binary in VICTORIATRACES_BIN'
  exit 0
fi
if ! python3 -c 'import httpx, opentelemetry.proto, pytest' 2>/dev/null; then
  skip 'all tests' 'needs httpx, opentelemetry-proto and pytest (PyPI)'
  exit 0
fi

export PYTHONDONTWRITEBYTECODE=1 no_proxy='*' NO_PROXY='*'
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
# SIGINT makes pytest run its teardown, which stops the servers.
timeout --foreground --signal=INT --kill-after=30 1500 \
  python3 -m pytest -p no:cacheprovider --basetemp="$scratch/pytest" -q -s --tb=short -rsfE victoriatraces "$@"
