#!/usr/bin/env bash
# Measures the cost of rebalancing in a local cluster (three storage nodes, two replicas, one insert and one select node) under a steady
# `vtgen` load. A fourth storage node joins, and is drained again. For each step the script prints failed
# exports, wrong counts, query latency and CPU per span against the preceding baseline, and the imbalance afterwards. CPU is the total of
# insert and storage nodes, including queries and transfers.
#
#   [RATE=40000] [BEFORE=2000000] [STEADY=30] [PARTS="join drain"] scripts/bench-moves.sh
#
# PARTS are the steps, in order; drain requires join. Each takes longer with more stored data. RATE is in spans per second, BEFORE is the
# number of preloaded spans, and STEADY is the length of each baseline in seconds. VT_BIN_DIR holds the binaries, including `vtgen`; the
# default is the release build. KEEP=1 keeps the data. The exit status is 1 if a result exceeds its limit.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

. scripts/nodes.sh
. scripts/bench-common.sh
rate=${RATE:-40000} before=${BEFORE:-2000000} steady=${STEADY:-30}
parts=${PARTS:-join drain}
for part in $parts; do
  case $part in join | drain) ;; *) die "unknown part $part in PARTS: expected join or drain" ;; esac
done
need_binaries vtstorage vtinsert vtselect vtctl vtgen
need_curl

# keep_loading: runs one load after another until the file `stop` exists.
keep_loading() {
  local round=0
  trap 'kill "${pids[load]}"; exit' TERM
  while [ ! -e "$dir/stop" ]; do
    round=$((round + 1))
    load "$round" 10
    wait "${pids[load]}" || true
  done
}

# run_queries FILE: repeats typical queries and records their latencies. Statistics cover the last 30 seconds, so that their cost does not
# depend on the amount of stored data.
queries=(
  'jaeger/api/traces?service=checkout&limit=20'
  'jaeger/api/traces?service=gateway&minDuration=200ms&limit=20'
  'logsql/stats_query?query=_time:30s%20%7C%20stats%20by%20(%22resource_attr:service.name%22)%20quantile(0.95,%20duration)%20p95'
  'logsql/hits?query=_time:30s&step=1s'
)
run_queries() {
  local query
  while :; do
    for query in "${queries[@]}"; do
      curl -fsS -m 30 -o /dev/null -w '%{time_total}\n' "http://$select/select/$query" >>"$1" 2>>"$dir/reads.log" || printf '30\n' >>"$1"
      sleep 0.1
    done
  done
}
# p95 FILE: prints the 95th percentile in milliseconds.
p95() {
  sort -n "$1" | awk '{ all[NR] = $1 } END { at = int(NR * 0.95) + 1; if (at > NR) at = NR; printf "%.1f", all[at] * 1000 }'
}

# observe NAME CONDITION…: runs queries while a command succeeds, and sets cpu (µs per span) and latency (ms).
observe() {
  local name=$1 spans seconds
  shift
  run_queries "$dir/$name.times" &
  pids[run_queries]=$!
  spans=$(acknowledged) seconds=$(cpu_seconds insert storage)
  read_while "$@"
  cpu=$(awk -v seconds="$(cpu_seconds insert storage)" -v before="$seconds" -v spans="$(($(acknowledged) - spans))" \
    'BEGIN { printf "%.1f", (seconds - before) * 1e6 / spans }')
  kill "${pids[run_queries]}"
  wait "${pids[run_queries]}" 2>/dev/null || true
  unset 'pids[run_queries]'
  latency=$(p95 "$dir/$name.times")
}

# transfer_stat NAME: prints a field of /cluster/transfers.
transfer_stat() { field <(curl -fsS -m 10 "http://${storage[0]}/cluster/transfers") "$1"; }
# span_counts: prints the number of spans on each storage node.
span_counts() {
  local addr
  for addr in "${storage[@]}"; do
    curl -fsS -m 10 "http://$addr/metrics" | awk '$1 == "vt_storage_rows" || $1 == "vt_head_spans" { all += $2 } END { printf "%.0f\n", all }'
  done
}
# has_leftovers: succeeds while nodes still hold spans that were transferred. The counts may be a few seconds old.
has_leftovers() { span_counts | awk -v most=$((replicas * ($(acknowledged) + 3 * rate))) '{ all += $1 } END { exit !(all > most) }'; }
# is_rebalancing: succeeds while rebalancing runs, or has not started yet because the epoch is unchanged.
is_rebalancing() {
  local epoch
  epoch=$(transfer_stat epoch)
  [ "$epoch" = "$epoch_before" ] || [ "$(transfer_stat slots_left)" != 0 ] || [ "$epoch" != "$(($(transfer_stat sealed) + 1))" ] || has_leftovers
}

# measure_baseline: runs before each step, because the machine's speed may change from minute to minute.
measure_baseline() {
  heading "Baseline for $steady s, under $rate spans/s"
  observe steady is_before "$(awk -v now="$(now)" -v more="$steady" 'BEGIN { printf "%.6f", now + more }')"
  rm "$dir/steady.times"
  baseline_latency=$latency baseline_cpu=$cpu
  row 'baseline: p95 of queries, ms' "$baseline_latency"
  row 'baseline: CPU per span of insert and storage nodes, µs' "$baseline_cpu"
}

# measure_rebalancing NAME: measures the rebalancing that just started, until it ends. epoch_before is the previous epoch.
measure_rebalancing() {
  local start
  start=$(now)
  observe "$1" is_rebalancing
  row "$1: time to rebalance and clean up, s" "$(since "$start")"
  add_read_rows "$1"
  row "$1: p95 of queries, ms" "$latency" "$(awk -v before="$baseline_latency" 'BEGIN { print before * 2 }')"
  row "$1: CPU per span of insert and storage nodes, µs" "$cpu" "$(awk -v before="$baseline_cpu" 'BEGIN { printf "%.1f", before * 1.3 }')"
}

# imbalance: prints the largest deviation of a node's span count from the mean, in percent.
imbalance() {
  span_counts | awk '{ span_counts[NR] = $1; all += $1 } END {
    for (n in span_counts) { off = span_counts[n] * NR / all - 1; if (off < 0) off = -off; if (off > most) most = off }
    printf "%.1f", most * 100 }'
}

# join: adds a fourth storage node.
join() {
  heading 'A fourth storage node joins'
  epoch_before=$(transfer_stat epoch)
  next_port
  storage+=("127.0.0.1:$port")
  storage_node 3
  wait_healthy storage-3 "${storage[3]}"
  wait_in_sync 4 "${storage[@]}"
  measure_rebalancing joined
  row 'joined: largest deviation from the mean span count, %' "$(imbalance)" 15
}

# drain: removes it again.
drain() {
  heading 'The fourth node is drained'
  epoch_before=$(transfer_stat epoch)
  "$bin/vtctl" drain "${storage[3]}" --addr "${storage[0]}" --yes
  measure_rebalancing drained
  # Wait until it has left, because it may hold hints for other nodes.
  until [ "$(curl -fsS -m 10 "http://${storage[0]}/cluster/members" | grep -o '"id"' | wc -l)" = 3 ]; do sleep 0.2; done
  kill -TERM "${pids[storage-3]}"
  wait "${pids[storage-3]}" || true
  unset 'pids[storage-3]' 'storage[3]'
  row 'drained: largest deviation from the mean span count, %' "$(imbalance)" 15
}

start_cluster
heading "Storing $before spans"
"$bin/vtgen" --insert "http://$insert" --select "http://$select" --rate "$((before / 10))" --seconds 10 --sample 10000 \
  >"$dir/before.json" 2>"$dir/load-before.log"

keep_loading &
pids[loads]=$!
sleep 5
for part in $parts; do
  measure_baseline
  "$part"
done

touch "$dir/stop"
wait "${pids[loads]}" || true
unset 'pids[loads]'
wait_for_equal_replicas
row 'time until replicas are equal after the load, s' "$elapsed" 60
for name in failed lost; do
  row "spans $name, of $(acknowledged) acknowledged" "$(for report in "$dir"/*.json; do field "$report" "$name"; done | awk '{ all += $1 } END { print all + 0 }')" 0
done
print_results
