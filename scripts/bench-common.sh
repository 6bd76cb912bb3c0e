# shellcheck shell=bash
# Shared by the scripts that measure a cluster under a steady `vtgen` load. Source it after nodes.sh. The cluster has one insert node,
# $insert, one select node, $select, and the storage nodes ${storage[@]}. The load is $rate spans per second.
# shellcheck disable=SC2154 # set by nodes.sh, and rate by the sourcing script

replicas=2
storage=()

now() { printf '%s' "$EPOCHREALTIME"; }
# since START: prints the elapsed seconds.
since() { awk -v start="$1" -v now="$(now)" 'BEGIN { printf "%.2f", now - start }'; }
is_above() { awk -v a="$1" -v b="$2" 'BEGIN { exit !(a + 0 > b + 0) }'; }

# storage_node INDEX: starts a storage node. STORAGE_FLAGS adds flags.
storage_node() {
  # shellcheck disable=SC2086 # several flags
  run "storage-$1" vtstorage --httpListenAddr="${storage[$1]}" --storageDataPath="$dir/data/$1" --cluster.peers="$peers" \
    --cluster.advertiseAddr="${storage[$1]}" --replicationFactor="$replicas" --retentionPeriod=30d ${STORAGE_FLAGS:-}
}

# start_cluster: starts a cluster with three storage nodes, and waits until it is ready.
start_cluster() {
  local n
  for _ in 0 1 2; do next_port; storage+=("127.0.0.1:$port"); done
  next_port; insert=127.0.0.1:$port
  next_port; select=127.0.0.1:$port
  peers=$(IFS=,; printf '%s' "${storage[*]}")
  for n in 0 1 2; do storage_node "$n"; done
  run insert vtinsert --httpListenAddr="$insert" --otlpGRPCListenAddr=127.0.0.1:0 --storageNode="$peers"
  run select vtselect --httpListenAddr="$select" --storageNode="$peers"
  for n in 0 1 2; do wait_healthy "storage-$n" "${storage[$n]}"; done
  wait_healthy insert "$insert"
  wait_healthy select "$select"
  wait_in_sync 3 "${storage[@]}"
}

# row LABEL VALUE [LIMIT]: adds a row to the results. A value above its limit fails the run.
missed=
row() {
  local verdict=''
  if [ -n "${3:-}" ]; then
    verdict=yes
    if is_above "$2" "$3"; then verdict=NO missed=1; fi
  fi
  printf '%-66s %10s %8s  %s\n' "$1" "$2" "${3:-}" "$verdict" >>"$dir/table"
}
# print_results: prints the table, and fails if a limit is exceeded.
print_results() {
  heading 'Results'
  printf '%-66s %10s %8s  %s\n' '' result limit met
  cat "$dir/table"
  [ -z "$missed" ] || die 'a result exceeds its limit'
}

# field FILE NAME: prints a number from a vtgen report.
field() { sed -n "s/.*\"$2\":\([0-9.]*\).*/\1/p" "$1"; }

# load NAME SECONDS: starts sending spans in the background.
load() {
  "$bin/vtgen" --insert "http://$insert" --select "http://$select" --rate "$rate" --seconds "$2" --sample 1000 \
    >"$dir/$1.json" 2>"$dir/load-$1.log" &
  pids[load]=$!
}
wait_for_load() {
  wait "${pids[load]}" || true
  unset 'pids[load]'
  [ -s "$dir/$1.json" ] || fail 'the load ended without a report'
}
# acknowledged: prints the spans acknowledged in all loads so far. It may lag slightly.
acknowledged() {
  local log
  for log in "$dir"/load-*.log; do sed -n 's/.* \([0-9]*\) acknowledged.*/\1/p' "$log" | tail -n 1; done |
    awk '{ all += $1 } END { print all + 0 }'
}
add_load_rows() {
  local report=$dir/$2.json
  row "$1: spans acknowledged" "$(field "$report" acknowledged)"
  row "$1: spans that failed" "$(field "$report" failed)" 0
  row "$1: spans lost, of $(field "$report" checked) checked" "$(field "$report" lost)" 0
  row "$1: maximum retries of one export" "$(field "$report" most_retries)" 1
  row "$1: longest export with its retries, s" "$(field "$report" longest_seconds)"
}

# read_while CONDITION…: counts all spans repeatedly while a command succeeds. Each count must include all spans acknowledged before the
# query, and must never decrease. Sets reads, failed_reads, partial, short and slowest.
read_while() {
  local minimum found elapsed highest=0
  reads=0 failed_reads=0 partial=0 short=0 slowest=0
  while "$@"; do
    minimum=$(acknowledged)
    [ "$minimum" -ge "$highest" ] || minimum=$highest
    reads=$((reads + 1))
    if ! elapsed=$(curl -fsS -m 30 -o "$dir/count.json" -D "$dir/headers" -w '%{time_total}' -G "http://$select/select/logsql/query" \
      --data-urlencode 'query=* | stats count() spans' 2>>"$dir/reads.log"); then
      failed_reads=$((failed_reads + 1))
      continue
    fi
    ! grep -qi '^x-partial-response' "$dir/headers" || partial=$((partial + 1))
    found=$(tr -dc '0-9' <"$dir/count.json")
    if [ "${found:-0}" -lt "$minimum" ]; then
      short=$((short + 1))
      printf 'counted %s of %s\n' "${found:-0}" "$minimum" >>"$dir/reads.log"
    else
      highest=$found
    fi
    ! is_above "$elapsed" "$slowest" || slowest=$elapsed
    sleep 0.5
  done
}
is_before() { ! is_above "$(now)" "$1"; }
read_for() { read_while is_before "$(awk -v now="$(now)" -v more="$1" 'BEGIN { printf "%.6f", now + more }')"; }
add_read_rows() {
  row "$1: reads" "$reads"
  row "$1: failed reads" "$failed_reads" 0
  row "$1: partial reads" "$partial" 0
  row "$1: reads with missing spans" "$short" 0
  row "$1: slowest read, s" "$slowest"
}

# differing_slots: prints the number of slots whose replicas have different digests.
differing_slots() {
  local addr
  for addr in "${storage[@]}"; do
    curl -fsS -m 30 "http://$addr/internal/digest" | sed 's/"\([0-9]*\)":{"spans":\([0-9]*\),"sum":"\([0-9a-f]*\)"}/\n\1 \2 \3\n/g' |
      grep '^[0-9]' || true
  done | sort | uniq -c | awk -v replicas="$replicas" '$1 != replicas' | wc -l
}
# wait_for_equal_replicas: waits until all replicas are equal, and sets elapsed to the seconds waited.
wait_for_equal_replicas() {
  local start
  start=$(now)
  while [ "$(differing_slots)" != 0 ]; do
    ! is_above "$(since "$start")" 300 || fail 'replicas did not converge'
    sleep 0.5
  done
  elapsed=$(since "$start")
}
