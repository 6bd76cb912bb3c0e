#!/usr/bin/env bash
# What `make release` makes of built programs: the image, the charts, the lists, and the same bytes twice. packages.sh tries the .deb
# and the archive. Needs VT_BIN_DIR; arguments go to pytest. What cannot be had on this machine is skipped, and said so.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
: "${VT_BIN_DIR:?the folder of the built programs}"
# shellcheck source=tests/e2e/support/skip.sh
. support/skip.sh

if ! python3 -c 'import pytest, yaml' 2>/dev/null || ! command -v dpkg-query >/dev/null; then
  skip 'all tests' 'needs dpkg, pytest and PyYAML (PyPI)'
  exit 0
fi

export PYTHONDONTWRITEBYTECODE=1
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
timeout --foreground --kill-after=30 900 \
  python3 -m pytest -p no:cacheprovider --basetemp="$scratch/pytest" -q -rsfE release "$@"
