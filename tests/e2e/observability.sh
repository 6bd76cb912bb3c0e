#!/usr/bin/env bash
# Tests the dashboards, alerting and recording rules, compose file and Collector configurations against running nodes. Needs VT_BIN_DIR;
# arguments go to pytest. Tests whose tools are missing are reported as skipped.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
: "${VT_BIN_DIR:?set it to the directory of the built binaries}"
# shellcheck source=tests/e2e/support/skip.sh
. support/skip.sh

deploy=../../deploy
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
if ! python3 -c 'import pytest, yaml' 2>/dev/null; then
  skip 'all tests' 'needs pytest and PyYAML (PyPI)'
  exit 0
fi
if command -v promtool >/dev/null; then
  promtool check rules "$deploy/alerts/rules.yaml" "$deploy"/slo/*-rules.yaml
  promtool test rules "$deploy"/alerts/*_test.yaml
  promtool check config --syntax-only "$deploy/compose/prometheus.yaml"
else
  skip 'checks of the alert rules' 'needs promtool (Debian package prometheus)'
fi
if command -v otelcol >/dev/null; then
  for config in "$deploy"/otel-collector/*.yaml; do
    VT_ENDPOINT=localhost:4317 VT_QUEUE_DIR=$scratch otelcol validate --config="$config"
  done
else
  skip 'otelcol validate' 'needs otelcol'
fi
# Debian 12 has a vmalert that is too old for LogsQL rules.
if [[ $(vmalert -help 2>&1) == *vlogs* ]]; then
  vmalert -dryRun -rule="$deploy/vmalert/rules.yaml" -rule="$deploy/alerts/rules.yaml"
else
  skip 'vmalert -dryRun' 'needs a vmalert that supports LogsQL'
fi
python3 "$deploy/grafana/dashboards.py" --check

export PYTHONDONTWRITEBYTECODE=1
timeout --foreground --kill-after=30 900 \
  python3 -m pytest -p no:cacheprovider --basetemp="$scratch/pytest" -q -rsfE observability "$@"
