#!/usr/bin/env bash
# Generates two rule files from sloth.yaml, because their rules read different servers. Needs Sloth. See docs/query/slo.md.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

# These rules read spans from vt. Sloth's optimization would compute the 30-day ratio from recorded series, which vt does not store.
sloth generate --input sloth.yaml --out vmalert-rules.yaml --disable-default-slo-plugins \
  --slo-plugins '{"id": "sloth.dev/core/validate/v1"}' \
  --slo-plugins '{"id": "sloth.dev/core/sli_rules/v1", "config": {"disableOptimized": true}}'

# These rules read the series that the first file records.
sloth generate --input sloth.yaml --out prometheus-rules.yaml --disable-default-slo-plugins \
  --slo-plugins '{"id": "sloth.dev/core/metadata_rules/v1"}' \
  --slo-plugins '{"id": "sloth.dev/core/alert_rules/v1"}'
