# Makes the cluster's members match the desired number of pods, before an upgrade, rollback or sync changes that number. It drains the nodes
# whose pod ordinal is $replicas or higher, and cancels the drains of the others. A restarted Job resumes.
#
# $1 is the pod name prefix, $2 the service with its port, $3 the desired number of pods, and $4 the previous number, or 0 if unknown. $5 is
# non-empty if pods also drain their own nodes. Further arguments are flags for vtctl.
pods=$1 service=$2 replicas=$3 previous=$4 pods_drain_themselves=$5 flags=("${@:6}")

# A rollback replaces this Job. As process 1, the shell would ignore the signal, and start the canceled drains again.
trap 'exit 1' TERM

# Without users, admin requests need the cluster secret, which is mounted only in that case.
secret=/etc/vt/cluster/secret
if [ -r "$secret" ]; then flags+=("--cluster.secretFile=$secret"); fi

# A problem that lasts this many seconds needs an operator.
max_wait_seconds=600

# Requests go to some of the remaining nodes. A node that has left may still run, with a stale view of the cluster.
remaining=$(seq -s, -f "$pods-%.0f.$service" 0 "$((replicas > 9 ? 9 : replicas - 1))")

# Fails the Job without a retry (podFailurePolicy), with the reason as its last output.
give_up() {
  printf '%s\n' "$*"
  exit 3
}

# Prints the addresses of the surplus members. Fails if the cluster does not respond.
surplus_nodes() {
  local members addr
  members=$(vtctl members --json --addr "$remaining" "${flags[@]}") || return
  printf '%s' "$members" | tr ',{}' '\n' | sed -n 's/^"addr": *"\(.*\)"$/\1/p' | while read -r addr; do
    if [[ $addr =~ ^"$pods"-([0-9]+)\. && ${BASH_REMATCH[1]} -ge $replicas ]]; then printf '%s\n' "$addr"; fi
  done
}

# Succeeds if there is a surplus pod. A running pod has a DNS name even while its node does not respond.
has_surplus_pods() {
  local number
  for number in $(seq "$replicas" "$((replicas + 9))"); do
    ! getent hosts "$pods-$number.${service%:*}" >/dev/null || return 0
  done
  [ "$previous" -gt "$replicas" ]
}

# Succeeds if no cluster has formed, so that there is nothing to drain: all remaining nodes and all surplus nodes that run say so.
has_no_cluster() {
  local number node
  for number in $(seq 0 "$((previous > replicas + 9 ? previous : replicas + 9))"); do
    node=$pods-$number.$service
    [ "$number" -lt "$replicas" ] || getent hosts "${node%:*}" >/dev/null || continue
    [[ $(vtctl members --addr "$node" "${flags[@]}" 2>&1) == *': status 503: this node has not joined a cluster yet'* ]] || return
  done
}

until leaving=$(surplus_nodes); do
  if has_no_cluster; then
    echo 'The storage nodes have not formed a cluster yet: there is nothing to do.'
    exit
  fi
  if getent hosts kubernetes.default.svc >/dev/null && ! has_surplus_pods; then
    echo 'No storage node responds, and no pod will be removed: there is nothing to do.'
    exit
  fi
  [ "$SECONDS" -lt "$max_wait_seconds" ] || give_up "The cluster does not respond, so no storage pod can be removed. Nothing was" \
    "changed. To repair the cluster first, upgrade with vtstorage.replicaCount set to the current number of pods."
  echo 'The cluster does not respond. Waiting for it before removing storage pods.'
  sleep 5
done

# Prints the nodes that should stay, but are being drained or have left.
unwanted_drains() {
  local members number node
  members=$(vtctl members --addr "$remaining" "${flags[@]}") || return
  for number in $(seq 0 "$((replicas - 1))"); do
    node=$pods-$number.$service
    if [[ $members =~ "$node"\ +draining ]]; then
      printf '%s\n' "$node"
    elif [[ $members != *"$node"* ]] && getent hosts "${node%:*}" >/dev/null; then
      [[ $(vtctl get /-/ready --addr "$node" "${flags[@]}" 2>&1) != *'has left the cluster'* ]] || printf '%s\n' "$node"
    fi
  done
}

# Checking again covers a drain that ends, or that the replaced Job repeats, at the same time.
cancel_until=$((SECONDS + 60))
while ! staying=$(unwanted_drains) || [ -n "$staying" ]; do
  if [ "$SECONDS" -ge "$cancel_until" ]; then
    echo 'Some drains could not be canceled. See vtctl members, and run vtctl cancel-drain.'
    break
  fi
  for node in $staying; do
    echo "Canceling the drain of $node."
    # A node that has left must be asked itself.
    vtctl cancel-drain "$node" --addr "$node,$remaining" "${flags[@]}" >/dev/null || :
  done
  sleep 5
done

# A dry run checks all nodes together, before any data moves.
nodes=()
for node in $leaving; do nodes+=("$node"); done
if [ "${#nodes[@]}" -gt 1 ]; then
  output=$(vtctl drain "${nodes[@]}" --addr "$remaining" "${flags[@]}" 2>&1 </dev/null) || :
  [[ $output != *'the spans do not fit'* ]] || give_up "$output. No pod was removed."
fi

# Prints why the drain is blocked and how to fix it: for example, the replication factor is too high, or transfers are paused.
blocking_reason() {
  vtctl status --json --addr "$remaining" "${flags[@]}" | sed -nE 's/.*"([^"]* cannot be drained, [^"]*|transfers are paused[^"]*)".*/\1/p'
}

reported='' reported_reason='' blocked_since=0
while [ -n "$leaving" ]; do
  if [ "$leaving" != "$reported" ]; then
    printf 'Draining these nodes (see vtctl transfers):\n%s\n' "$leaving"
    reported=$leaving
  fi
  rejection=''
  # Drain all nodes at once, so that no data moves to a node that also leaves. Repeating the request is harmless, and covers a node that
  # rejoined after its pod restarted.
  for node in $leaving; do
    output=$(vtctl drain "$node" --yes --addr "$remaining" "${flags[@]}" 2>&1 >/dev/null) || rejection=${rejection:-$output}
  done
  if [[ $rejection == *': status 401: '* ]] && [ -n "$pods_drain_themselves" ] && [ ! -r "$secret" ]; then
    echo 'The cluster has no secret, so this Job cannot send admin requests. Each pod will drain its own node before it terminates.'
    exit
  fi
  reason=$(blocking_reason) || reason=''
  reason=${reason:-$rejection}
  [ -n "$reported_reason" ] || blocked_since=$SECONDS
  if [ "$reason" != "$reported_reason" ]; then
    [ -z "$reason" ] || printf '%s\n' "$reason"
    reported_reason=$reason
  elif [ -n "$reason" ] && [ "$((SECONDS - blocked_since))" -ge "$max_wait_seconds" ]; then
    give_up "The drain is blocked: $reason. No pod was removed. To keep the nodes, roll back, or run vtctl cancel-drain for each."
  fi
  sleep 5
  # If the request fails, keep the previous list.
  leaving=$(surplus_nodes) || leaving=$reported
done
echo 'No storage nodes are left to drain.'
