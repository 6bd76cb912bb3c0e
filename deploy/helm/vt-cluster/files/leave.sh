# The preStop hook of a storage pod. It runs while the node still serves, and delays the pod's termination.
#
# A pod that is being scaled away drains its node first, however the replica count was changed. Any other pod waits until the cluster
# lets it stop, so that the last replica of a span never goes offline.
#
# $1 is the StatefulSet's path in the Kubernetes API, $2 the pod name prefix, $3 the service with its port, and $4 the timeout in seconds.
# Further arguments are vtctl's flags for storage nodes.
statefulset=$1 pods=$2 service=$3 timeout_seconds=$4 flags=("${@:5}")
node=$POD_NAME.$service ordinal=${POD_NAME##*-}
namespace=${statefulset#*/namespaces/} namespace=${namespace%%/*}
access=/etc/vt/kubernetes kubernetes=https://kubernetes.default.svc

# These settings are for vt's nodes, and must not apply to the Kubernetes API.
unset "${!VTCTL_@}"

# Writes to the container's log.
log() { printf '%s\n' "$*" >/proc/1/fd/2 || :; } 2>/dev/null

kubernetes_get() { vtctl get "$1" --addr "$kubernetes" "--tlsCAFile=$access/ca.crt" "--bearerTokenFile=$access/token" 2>&1; }

# Kubernetes deletes the pods of a namespace first, and leaves the StatefulSet unchanged until they are gone.
is_namespace_terminating() { [[ $(kubernetes_get "/api/v1/namespaces/$namespace") == *'"deletionTimestamp":'* ]]; }

# Succeeds if this node has never joined a cluster, and therefore holds no replicas.
has_no_cluster() {
  [[ $(vtctl members --addr "$node" "${flags[@]}" 2>&1) == *': status 503: this node has not joined a cluster yet'* ]]
}

# Prints the desired number of pods: 0 if all are being removed, and nothing if it is unknown.
#
# The StatefulSet contains this script. So vtctl's output is matched against errors only if vtctl fails, and a field is distinguished from
# the same word inside a string by its quotes, which are escaped in a string.
desired_replicas() {
  local output
  if output=$(kubernetes_get "$statefulset"); then
    if [[ $output == *'"deletionTimestamp":'* ]] || is_namespace_terminating; then
      echo 0
    elif [[ $output =~ '"replicas":'\ *([0-9]+) ]]; then
      echo "${BASH_REMATCH[1]}"
    fi
    return
  fi
  case $output in
    "vtctl: $kubernetes: status 404: "*) echo 0 ;;
    # Uninstalling the release removes both the permission and the service.
    "vtctl: $kubernetes: status 401: "* | "vtctl: $kubernetes: status 403: "*)
      getent hosts "${service%:*}" >/dev/null || echo 0 ;;
  esac
}

# Prints some of the other remaining nodes to send requests to. A node that has left has a stale view of the cluster.
others() {
  local number
  for number in $(seq 0 "$(($1 > 9 ? 9 : $1 - 1))"); do
    [ "$number" = "$ordinal" ] || printf '%s-%s.%s,' "$pods" "$number" "$service"
  done
}

# Succeeds if the node may stop, and otherwise prints the reason.
may_stop() {
  local output
  output=$(vtctl prepare-stop --wait=5s --addr "$node" "${flags[@]}" 2>&1) && return
  printf '%s\n' "${output##*$'\n'}"
  return 1
}

# Prints how many seconds a restarting pod waits for replicas. The wait is short if the number of pods is unknown, because all of them may
# be terminating and would wait for each other. It is also short if the node rejects the request, as with a wrong token, because that will
# not change.
sync_timeout() {
  local limit=3600
  if [ -z "$replicas" ] || [[ $1 == "vtctl: $node: status 4"* ]]; then limit=45; fi
  echo "$((limit < timeout_seconds ? limit : timeout_seconds))"
}

replicas='' reported='' is_draining=''
while current=$(desired_replicas); [ "$current" != 0 ]; do
  # Keep the last known number: the token is no longer renewed, and the drain may outlast it.
  replicas=${current:-$replicas}
  others=$(others "${replicas:-3}")
  if members=$(vtctl members --json --addr "${others%,}" "${flags[@]}" 2>/dev/null); then
    [[ $members == *"\"$node\""* ]] || exit 0
  elif has_no_cluster; then
    exit 0
  fi
  if [ -n "$replicas" ] && [ "$ordinal" -ge "$replicas" ]; then
    if [ "$SECONDS" -ge "$timeout_seconds" ]; then
      log "The drain of $POD_NAME timed out after $timeout_seconds seconds, so it terminates with spans left in its volume. Increase the number of pods to bring them back."
      exit 0
    fi
    # Repeating the request is harmless, and it may succeed after an earlier failure.
    output=$(vtctl drain "$node" --yes --addr "${others%,}" "${flags[@]}" 2>&1) && output='The drain is in progress.' is_draining=true
    if [ "$output" != "$reported" ]; then
      log "$POD_NAME is being removed by scaling to $replicas storage pods, and terminates once its node is drained. $output"
      reported=$output
    fi
  elif [ -n "$is_draining" ] && vtctl cancel-drain "$node" --addr "${others%,}" "${flags[@]}" >/dev/null 2>&1; then
    log "The number of pods was raised again, so the drain of $POD_NAME is canceled."
    is_draining='' timeout_seconds=$((timeout_seconds - SECONDS)) SECONDS=0
  elif output=$(may_stop) || has_no_cluster; then
    exit 0
  elif [ "$SECONDS" -ge "$(sync_timeout "$output")" ]; then
    log "$POD_NAME terminates after waiting $SECONDS seconds, although some replicas may be out of sync. $output"
    exit 0
  elif [ -z "$reported" ]; then
    reported=waiting
    log "$POD_NAME terminates once the cluster is in sync and no other pod is stopping (see vtctl status). To stop it now, which can make some spans unavailable:" \
      "kubectl -n $namespace exec $POD_NAME -- sh -c 'kill 1'"
  fi
  sleep 2
done
