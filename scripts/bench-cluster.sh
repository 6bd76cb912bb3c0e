#!/usr/bin/env bash
# Loads spans into a cluster on this machine (storage nodes, one insert node, one select node) and prints CPU per span by role,
# memory, disk, and the latency of queries through the select node.
#
#   [NODES=3] [RF=2] [SPANS=5000000] [RATE=11600] [RUNS=15] [RATIOS=1] scripts/bench-cluster.sh [VTGEN FLAG…]
#
# NODES=0 measures `vtsingle` instead. The spans have the timestamps and batches of SDKs that together record RATE spans per second,
# but they are sent as fast as they are accepted. Arguments go to `vtgen`, such as --flush-delay=45s. RUNS=0 skips the queries, and
# RATIOS=1 adds those of bench-queries.py. The binaries are those of `make build`. KEEP=1 leaves the data.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

. scripts/nodes.sh
nodes=${NODES:-3} rf=${RF:-2} runs=${RUNS:-15} span_count=${SPANS:-5000000} rate=${RATE:-11600}
binaries=(vtgen vtstorage vtinsert vtselect)
[ "$nodes" != 0 ] || binaries=(vtgen vtsingle)
need_binaries "${binaries[@]}"

# pids_of ROLE: prints the pids of a role, separated by commas.
pids_of() {
  local all=()
  for name in "${!pids[@]}"; do [[ $name != "$1"* ]] || all+=("${pids[$name]}"); done
  (IFS=,; printf '%s' "${all[*]}")
}

storage=()
if [ "$nodes" = 0 ]; then
  next_port
  storage=("127.0.0.1:$port")
  insert=${storage[0]} select=${storage[0]} roles=(single)
  run single vtsingle --httpListenAddr="$insert" --otlpGRPCListenAddr=127.0.0.1:0 --storageDataPath="$dir/data" --retentionPeriod=30d
  wait_healthy single "$insert"
else
  for _ in $(seq "$nodes"); do next_port; storage+=("127.0.0.1:$port"); done
  next_port; insert=127.0.0.1:$port
  next_port; select=127.0.0.1:$port
  roles=(insert storage)
  peers=$(IFS=,; printf '%s' "${storage[*]}")
  for n in $(seq 0 $((nodes - 1))); do
    run "storage-$n" vtstorage --httpListenAddr="${storage[$n]}" --storageDataPath="$dir/data/$n" --cluster.peers="$peers" \
      --cluster.advertiseAddr="${storage[$n]}" --replicationFactor="$rf" --retentionPeriod=30d
  done
  run insert vtinsert --httpListenAddr="$insert" --otlpGRPCListenAddr=127.0.0.1:0 --storageNode="$peers"
  run select vtselect --httpListenAddr="$select" --storageNode="$peers"
  for n in $(seq 0 $((nodes - 1))); do wait_healthy "storage-$n" "${storage[$n]}"; done
  wait_healthy insert "$insert"
  wait_healthy select "$select"
  wait_in_sync "$nodes" "${storage[@]}"
fi

# cpu_per_span: prints the CPU time per span of each role since `before`.
declare -A before=()
for role in "${roles[@]}"; do before[$role]=$(cpu_seconds "$role"); done
cpu_per_span() {
  local role
  for role in "${roles[@]}"; do
    cpu_seconds "$role" | awk -v role="$role" -v before="${before[$role]}" -v spans="$spans" \
      '{ printf "%-8s %6.2f µs of CPU per span\n", role, ($1 - before) * 1e6 / spans }'
  done
}

# latency LABEL PATH [PARAMETER…]: prints the median latency of the requests that the curl glob in PATH expands to, over one connection.
latency() {
  local label=$1 path=$2 parameter given=()
  shift 2
  for parameter in "$@"; do given+=(--data-urlencode "$parameter"); done
  curl -fsS -G "${given[@]}" -o /dev/null -w '%{time_total}\n' "http://$select$path" | sort -n |
    awk -v label="$label" '{ times[NR] = $1 } END { printf "%-50s %7.1f ms\n", label, times[int((NR + 1) / 2)] * 1000 }'
}

queries() {
  local jaeger=/select/jaeger/api logsql=/select/logsql ids user now
  local service='"resource_attr:service.name"' user_field='"span_attr:enduser.id"' p95='quantile(0.95, duration)'
  # The root span of each order: one for each trace.
  curl -fsS -G "http://$select$logsql/query" -d limit="$runs" --data-urlencode 'query=name:="POST /orders"' >"$dir/orders.json"
  ids=$(sed 's/.*"trace_id":"\([0-9a-f]*\)".*/\1/' "$dir/orders.json" | paste -sd ,)
  user=$(sed -n '1s/.*"span_attr:enduser.id":"\([^"]*\)".*/\1/p' "$dir/orders.json")
  now=$(date +%s)
  # The fragment is not sent; its glob makes one request per run. A different end time keeps each search out of the caches.
  local again="#[1-$runs]" until="?end=[$((now + 1))-$((now + runs))]"

  latency 'trace by id, not read before' "$jaeger/traces/{$ids}"
  latency 'trace by id, read again' "$jaeger/traces/${ids%%,*}$again"
  latency 'services' "$jaeger/services$again"
  latency 'operations of a service' "$jaeger/services/checkout/operations$again"

  latency 'search by service' "$jaeger/traces${until}000000" service=checkout limit=20
  latency 'search by operation' "$jaeger/traces${until}000000" service=gateway 'operation=POST /orders' limit=20
  latency 'search by tag' "$jaeger/traces${until}000000" service=catalogue 'tags={"http.response.status_code":"500"}' limit=20
  latency 'search by duration' "$jaeger/traces${until}000000" service=gateway minDuration=500ms limit=20
  latency 'search for a rare value' "$jaeger/traces${until}000000" service=gateway "tags={\"enduser.id\":\"$user\"}" limit=20
  latency 'search for errors, 200 traces' "$jaeger/traces${until}000000" service=gateway 'tags={"error":"true"}' limit=200

  latency 'count of all spans' "$logsql/query$until" 'query=* | stats count()'
  latency 'count of all spans, per minute' "$logsql/hits$until" 'query=*' step=1m
  latency '95th percentile by service' "$logsql/query$until" "query=* | stats by ($service) $p95"
  latency '95th percentile by route' "$logsql/query$until" "query=\"span_attr:http.route\":* | stats by ($service, \"span_attr:http.route\") $p95"
  latency 'regular expression on URLs' "$logsql/query$until" 'query="span_attr:url.full":~"products/12[0-9]+[?]" | stats count()'
  latency 'distinct users' "$logsql/query$until" "query=* | stats count_uniq($user_field)"
  latency 'slowest 20' "$logsql/query$until" 'query=duration:>500ms | sort by (duration desc) limit 20 | fields trace_id, name, duration'
  latency 'spans with a rare value' "$logsql/query$until" "query=$user_field:=\"$user\""

  # The range covers all spans. The first request fills the caches that later ones use.
  local graph="query=sum by (client, server) (rate(traces_service_graph_request_total[$((history + 3600))s]))"
  latency 'service graph, first time' /select/prometheus/api/v1/query "$graph"
  latency 'service graph, repeated' "/select/prometheus/api/v1/query$again" "$graph"
  latency 'tag names' "/select/tempo/api/v2/search/tags$until" "start=$((now - history - 3600))"
}

# wait_until_zero ADDR METRICS: waits for the background work that the gauges matching a regular expression count.
wait_until_zero() {
  local pending
  for _ in $(seq 3000); do
    pending=$(curl -fsS "http://$1/metrics" | awk -v names="^$2" '$0 ~ names { all += $NF } END { print all + 0 }')
    [ "$pending" != 0 ] || return 0
    sleep 0.2
  done
  fail "$2 on $1 did not reach 0"
}

history=$(((span_count + rate - 1) / rate))
"$bin/vtgen" --insert "http://$insert" --select "http://$select" --history "$history" --spans "$span_count" --sample 10000 "$@" \
  >"$dir/report.json" 2>"$dir/load.log" || fail 'the load failed'
spans=$(sed -n 's/.*"acknowledged":\([0-9]*\).*/\1/p' "$dir/report.json")
for addr in "${storage[@]}"; do curl -fsS -X POST "http://$addr/internal/force_flush" >/dev/null; done
# Split traces cause merges, which belong to the cost of ingestion.
for addr in "${storage[@]}"; do wait_until_zero "$addr" 'vt_(active|pending)_merges'; done
heading "$spans spans"
cpu_per_span
for role in "${roles[@]}"; do
  for pid in $(pids_of "$role" | tr , ' '); do
    awk -v role="$role" '/^VmHWM/ { printf "%-8s %6d MiB of peak memory\n", role, $2 / 1024 }' "/proc/$pid/status"
  done
done
# Excludes the WAL and the space reserved for a full disk.
du -sb --exclude='*.log' --exclude=reserve "$dir/data" | awk -v spans="$spans" '{ printf "%-8s %6.1f bytes per span\n", "disk", $1 / spans }'

[ "$runs" != 0 ] || exit 0
for addr in "${storage[@]}"; do wait_until_zero "$addr" vt_rollup_pending_blocks; done
heading "Queries, median of $runs"
queries
if [ -n "${RATIOS:-}" ]; then
  heading 'Ratios'
  scripts/bench-queries.py "http://$select" --rounds "$runs"
fi
