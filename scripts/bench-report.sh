#!/usr/bin/env bash
# Measures the figures of docs/reference/performance.md and docs/operate/sizing.md with scripts/bench-cluster.sh, one setup after the other.
#
#   [SPANS=5000000] [RUNS=15] scripts/bench-report.sh [single] [traffic] [cluster] [twelve]
#
# Without arguments it runs all parts but `twelve`. Small requests use a fifth of SPANS.
# A part that fails does not stop the others, but the exit status is 1 then.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

spans=${SPANS:-5000000}
status=0

# measure TITLE [VTGEN FLAG…]
measure() {
  printf '\n== %s\n' "$1"
  shift
  scripts/bench-cluster.sh --seed=1 "$@" || status=1
}

single() {
  NODES=0 SPANS=$spans RATIOS=1 measure 'Single node'
}

traffic() {
  local -x NODES=0 RUNS=0 SPANS=$spans
  measure 'Whole traces' --flush-delay=0 --batch=1000
  measure 'Flush delay of 45 s' --flush-delay=45s --batch=100000
  measure '5,000 attribute keys' --attribute-keys=5000
  SPANS=$((spans / 5)) measure 'Small requests' --batch=5 --connections=500
}

cluster() {
  NODES=3 RF=1 SPANS=$spans RUNS=0 measure 'Three storage nodes, one replica'
  NODES=3 RF=2 SPANS=$spans measure 'Three storage nodes, two replicas'
}

twelve() {
  NODES=12 RF=1 SPANS=$spans RUNS=0 measure 'Twelve storage nodes, one replica'
  NODES=12 RF=2 SPANS=$spans RUNS=0 measure 'Twelve storage nodes, two replicas'
}

[ $# -gt 0 ] || set -- single traffic cluster
for part in "$@"; do
  case $part in
    single) single ;;
    traffic) traffic ;;
    cluster) cluster ;;
    twelve) twelve ;;
    *)
      printf 'bench-report: unknown part %s: expected single, traffic, cluster or twelve\n' "$part" >&2
      exit 2
      ;;
  esac
done
exit "$status"
