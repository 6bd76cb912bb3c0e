#!/usr/bin/env bash
# Measures the effect of outages on a local cluster (three storage nodes, two replicas, one insert and one select node) under a steady
# `vtgen` load:
#
# - A storage node is killed (kill -9) and later restarted: the time until it is in sync, failed exports, reads during the outage, reads
# when another node is killed next, and the time until all replicas are equal.
# - The Raft leader is killed, and the next one is stopped (SIGTERM): the time until all nodes know a new leader.
#
#   [RATE=40000] [OUTAGE=60] [WARMUP=10] [AFTER=60] scripts/bench-outage.sh
#
# RATE is in spans per second. OUTAGE, WARMUP and AFTER are the seconds of the outage and of the load before and after it. VT_BIN_DIR holds
# the binaries, including `vtgen`; the default is the release build. KEEP=1 keeps the data. The exit status is 1 if a result exceeds its
# limit.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

. scripts/nodes.sh
. scripts/bench-common.sh
rate=${RATE:-40000} outage=${OUTAGE:-60} warmup=${WARMUP:-10} after=${AFTER:-60}
need_binaries vtstorage vtinsert vtselect vtgen
need_curl

# leaders ADDR…: prints the distinct leaders that these nodes report.
leaders() {
  local addr
  for addr in "$@"; do
    { curl -fsS -m 1 "http://$addr/cluster/raft" 2>/dev/null || printf '{"leader":"none of %s"}' "$addr"; printf '\n'; } |
      sed -n 's/.*"leader":\("[^"]*"\|null\).*/\1/p'
  done | sort -u
}
# find_leader: sets leader to the index of the Raft leader.
find_leader() {
  local n
  for _ in $(seq 300); do
    for n in 0 1 2; do
      ! curl -fsS -m 1 "http://${storage[$n]}/cluster/raft" 2>/dev/null | grep -q '"is_leader":true' || { leader=$n; return; }
    done
    sleep 0.1
  done
  fail 'there is no leader'
}
others() { local n; for n in 0 1 2; do [ "$n" = "$1" ] || printf '%s\n' "${storage[$n]}"; done; }
# wait_for_new_leader OLD START: waits until all nodes except the index OLD report the same new leader, and sets elapsed.
wait_for_new_leader() {
  local reported rest
  mapfile -t rest < <(others "$1")
  for _ in $(seq 600); do
    reported=$(leaders "${rest[@]}")
    case $reported in
      "$old_leader" | null | *$'\n'* | *none*) ;;
      *) elapsed=$(since "$2"); return ;;
    esac
    sleep 0.02
  done
  fail 'no new leader'
}

restart() { # INDEX: restarts a node; sets elapsed to the seconds from healthy to all in sync
  local start other
  storage_node "$1"
  wait_healthy "storage-$1" "${storage[$1]}"
  start=$(now)
  other=$(others "$1" | head -n 1)
  curl -fsS -m 310 -o /dev/null "http://$other/cluster/in_sync?wait=300s" || fail "storage-$1 did not catch up"
  elapsed=$(since "$start")
}

# lose_leader LABEL SIGNAL: stops the leader under load, and restarts it.
lose_leader() {
  local old_leader start
  heading "The leader is $1"
  load "$1" $((warmup + 15))
  sleep "$warmup"
  find_leader
  old_leader=$(leaders "${storage[$leader]}")
  start=$(now)
  kill -"$2" "${pids[storage-$leader]}"
  wait_for_new_leader "$leader" "$start"
  row "leader $1: time until all nodes know a new leader, s" "$elapsed" 2
  wait "${pids[storage-$leader]}" || [ "$2" = KILL ] || fail 'the node exited with an error'
  unset "pids[storage-$leader]"
  read_for 5
  add_read_rows "leader $1"
  restart "$leader"
  wait_for_load "$1"
  add_load_rows "leader $1" "$1"
}

start_cluster

heading "A storage node is down for $outage s, under $rate spans/s"
find_leader
down=$(((leader + 1) % 3)) other=$(((leader + 2) % 3))
load outage $((warmup + outage + after))
sleep "$warmup"
kill_node "storage-$down"
read_for "$outage"
add_read_rows 'storage node down'
restart "$down"
row 'restarted node: time from healthy to in sync, s' "$elapsed" 20
kill_node "storage-$other"
read_for 10
add_read_rows 'second node down'
restart "$other"
row 'second restarted node: time from healthy to in sync, s' "$elapsed" 20
wait_for_load outage
wait_for_equal_replicas
row 'time until replicas are equal after the load, s' "$elapsed" 60
add_load_rows 'storage nodes down' outage

lose_leader killed KILL
lose_leader stopped TERM

print_results
