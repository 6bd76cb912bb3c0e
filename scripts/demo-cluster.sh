#!/usr/bin/env bash
# Starts a local cluster (three storage, two insert and two select nodes, two replicas) in a temporary directory, with the flags of the Helm
# chart. Sends sample traces, kills a storage node under load, and shows that nothing is lost and that results stay complete. Runs until
# Ctrl-C. With DEMO_EXIT=1 it exits by itself, and fails if a check failed. `make demo-cluster` builds the binaries and runs this script.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

. scripts/nodes.sh
need_binaries vtstorage vtinsert vtselect vtctl
need_curl

# The output of `helm template` for the default values. A test keeps it current, so helm is not needed here.
manifests=tests/e2e/charts/golden/cluster-default.yaml

# flags_of BINARY: prints the flags of its container, one per line.
flags_of() {
  awk -v command="command: [\"/usr/local/bin/$1\"]" '
    index($0, command) { found = 1 }
    found && /^ *args:/ { inside = 1; next }
    inside && /^ *- "--/ { sub(/^ *- "/, ""); sub(/"$/, ""); print; next }
    inside && NF { exit }' "$manifests"
}

storage=() insert=() select=() receivers=()
for _ in 1 2 3; do next_port; storage+=("127.0.0.1:$port"); done
for _ in 1 2; do next_port; insert+=("127.0.0.1:$port"); done
for _ in 1 2; do next_port; receivers+=("127.0.0.1:$port"); done
for _ in 1 2; do next_port; select+=("127.0.0.1:$port"); done
peers=$(IFS=,; printf '%s' "${storage[*]}")
service=$(flags_of vtstorage | sed -n 's/^--cluster.peers=//p')
[ -n "$service" ] || die "no flags in $manifests"

# In Kubernetes, the chart creates the secret.
od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >"$dir/secret"

# pod NAME BINARY ADDR [RECEIVER]: starts a pod's binary with local addresses and directories.
pod() {
  local name=$1 binary=$2 addr=$3 receiver=${4:-} flag flags=()
  while IFS= read -r flag; do
    case $flag in
      # No load balancer has to notice the shutdown.
      --http.shutdownDelay=*) continue ;;
      # On loopback, queries need no token.
      --auth.queryTokenFile=*) continue ;;
      --httpListenAddr=*) flag=--httpListenAddr=$addr ;;
      --otlpGRPCListenAddr=*) flag=--otlpGRPCListenAddr=$receiver ;;
      --storageDataPath=*) flag=--storageDataPath=$dir/$name ;;
      --selectNode=*) flag=--selectNode=${select[0]},${select[1]} ;;
      --cluster.bootstrapExpect=*) flag=--cluster.bootstrapExpect=${#storage[@]} ;;
      --cluster.secretFile=*) flag=--cluster.secretFile=$dir/secret ;;
      # The pod's own name, and the service name, which resolves to all pods.
      --*="\$(POD_NAME).$service") flag=${flag%%=*}=$addr ;;
      --*="$service") flag=${flag%%=*}=$peers ;;
    esac
    flags+=("$flag")
  done < <(flags_of "$binary")
  run "$name" "$binary" "${flags[@]}"
}
storage_node() { pod "storage-$1" vtstorage "${storage[$1]}"; }

heading 'Starting 3 storage, 2 insert and 2 select nodes'
for n in 0 1 2; do storage_node "$n"; done
for n in 0 1; do
  pod "insert-$n" vtinsert "${insert[$n]}" "${receivers[$n]}"
  pod "select-$n" vtselect "${select[$n]}"
done
for n in 0 1 2; do wait_healthy "storage-$n" "${storage[$n]}"; done
for n in 0 1; do
  wait_healthy "insert-$n" "${insert[$n]}"
  wait_healthy "select-$n" "${select[$n]}"
done
wait_in_sync 3 "${storage[@]}"
printf 'vtctl members --addr %s\n' "${storage[0]}"
"$bin/vtctl" members --addr "$peers"

# The load repeats one request with new trace ids, alternating between the insert nodes. A failed request is retried on the other node, as
# by an OpenTelemetry exporter behind a load balancer. Acknowledged spans are counted.
orders=60
scripts/sample-traces.sh "$orders" >"$dir/sample.json"
spans_each=$(grep -o '"parentSpanId"' "$dir/sample.json" | wc -l)
[[ $(head -c 4096 "$dir/sample.json") =~ \"traceId\":\"([0-9a-f]{8}) ]] || die 'no trace id in the sample'
prefix=${BASH_REMATCH[1]}
export_spans() { # NODE FILE
  curl -fsS -m 15 -o /dev/null -H 'Content-Type: application/json' --data-binary "@$2" "http://${insert[$1]}/v1/traces" 2>>"$dir/load.log"
}
send_load() {
  local round=0 retries=0
  while [ ! -e "$dir/stop" ]; do
    sed "s/\"traceId\":\"$prefix/\"traceId\":\"$(printf '%08x' "$round")/g" "$dir/sample.json" >"$dir/request.json"
    until export_spans "$(((round + retries) % 2))" "$dir/request.json"; do
      retries=$((retries + 1))
      printf '%s' "$retries" >"$dir/retries"
      [ "$retries" -lt 100 ] || exit 1
      sleep 0.1
    done
    round=$((round + 1))
    printf '%s' "$((round * spans_each))" >"$dir/acknowledged.new"
    mv "$dir/acknowledged.new" "$dir/acknowledged"
  done
}
printf '0' >"$dir/acknowledged"
printf '0' >"$dir/retries"

ok=1
# count NODE: counts the spans through a select node. The result must be complete and include all spans acknowledged so far.
count() {
  local before found
  before=$(<"$dir/acknowledged")
  curl -fsS -D "$dir/headers" -G "http://${select[$1]}/select/logsql/query" --data-urlencode 'query=* | stats count() spans' >"$dir/count.json" \
    || { printf 'select node %s does not respond\n' "$1" >&2; ok=; return; }
  found=$(tr -dc '0-9' <"$dir/count.json")
  local complete=complete
  if grep -qi '^x-partial-response' "$dir/headers"; then complete='PARTIAL'; ok=; fi
  printf 'select node %s: %s spans, %s; acknowledged before: %s\n' "$1" "$found" "$complete" "$before"
  [ "${found:-0}" -ge "$before" ] || { printf 'demo-cluster: spans are missing\n' >&2; ok=; }
}

heading 'Sending spans and counting them'
send_load &
pids[load]=$!
sleep 3
count 0
count 1

heading "Killing storage node 0 (kill -9) under load"
kill_node storage-0
for _ in 1 2 3 4; do
  sleep 1.5
  count 0
  count 1
done
"$bin/vtctl" members --addr "$peers"

heading 'Restarting it: it catches up on the spans that it missed'
storage_node 0
wait_healthy storage-0 "${storage[0]}"
wait_in_sync 3 "${storage[@]}"
count 0
"$bin/vtctl" members --addr "$peers"

heading 'Killing storage node 1'
kill_node storage-1
sleep 4
count 0
count 1

touch "$dir/stop"
wait "${pids[load]}" || { ok=; printf 'demo-cluster: the load failed: %s\n' "$(tail -n 3 "$dir/load.log")" >&2; }
unset 'pids[load]'
acknowledged=$(<"$dir/acknowledged")
count 0
found=$(tr -dc '0-9' <"$dir/count.json")
heading "$found of $acknowledged acknowledged spans are stored, without duplicates; $(<"$dir/retries") requests were retried"
[ "$found" = "$acknowledged" ] || ok=

cat <<TEXT

  OTLP           http://${insert[0]}/v1/traces, ${receivers[0]} (gRPC); and ${insert[1]}, ${receivers[1]}
  Jaeger API     http://${select[0]}/select/jaeger   (as the URL of Grafana's Jaeger data source); and ${select[1]}
  LogsQL         http://${select[0]}/select/logsql
  Storage nodes  ${storage[*]}
  Status         vtctl status --addr ${storage[0]}
  Data, logs     $dir

\`make demo-cluster\` runs an unoptimized build, which is many times slower than a release.
TEXT

if [ -n "${DEMO_EXIT:-}" ]; then
  [ -n "$ok" ] || fail 'a check failed: see the output above'
  exit 0
fi
heading 'Press Ctrl-C to stop the cluster and delete its data'
wait
