# Creates the cluster secret if it does not exist. Helm does that itself if it has cluster access; this script is for Argo CD and `helm
# template … | kubectl apply`.
#
# $1 is the path of Secrets in the Kubernetes API, $2 the Secret's name, and $3 its metadata as JSON. $4 is the path of the storage
# StatefulSet. $5 is a key of the Secret: if it is set, nodes of this chart version also accept calls without the secret.
secrets=$1 name=$2 metadata=$3 statefulset=$4 optional=$5
access=/var/run/secrets/kubernetes.io/serviceaccount kubernetes=https://kubernetes.default.svc
api_flags=(--addr "$kubernetes" "--tlsCAFile=$access/ca.crt" "--bearerTokenFile=$access/token")

# Succeeds if vtctl's output is a 404 error. Only the start is matched, because a response body may contain any string.
is_missing() { [[ $1 == "vtctl: $kubernetes: status 404: "* ]]; }

if output=$(vtctl get "$secrets/$name" "${api_flags[@]}" 2>&1); then
  echo "The Secret $name already exists."
  exit
fi
is_missing "$output" || { echo "Cannot check whether the Secret $name exists: $output"; exit 1; }

data="\"secret\":\"$(head -c 32 /dev/urandom | base64 -w 0)\""
if running=$(vtctl get "$statefulset" "${api_flags[@]}" 2>&1); then
  has_secret='' is_own='' generation=0
  # Match fields, not the same words inside a string, where quotes are escaped.
  [[ ! $running =~ [,[]\"--cluster\.secretFile= ]] || has_secret=1
  [[ $running != *"\"secretName\":\"$name\""* ]] || is_own=1
  [[ ! $running =~ \"generation\":\ *([0-9]+) ]] || generation=${BASH_REMATCH[1]}
  if [ -n "$has_secret" ] && [ -z "$is_own" ]; then
    echo "The storage nodes use another Secret, and would reject nodes with a new one. Set cluster.secretName to that Secret."
    exit 3
  fi
  # During the rollout, some pods have no secret yet. `kubectl apply` changes the StatefulSet before this runs, which shows in its
  # generation.
  if [ -z "$has_secret" ] || [ "$generation" -gt 1 ]; then
    data+=",\"$optional\":\"true\""
    echo 'The running pods have no secret, so storage nodes also accept calls without it until the next chart version.'
  fi
elif ! is_missing "$running"; then
  echo "Cannot check whether storage nodes are running: $running"
  exit 1
fi

secret="{\"apiVersion\":\"v1\",\"kind\":\"Secret\",\"metadata\":$metadata,\"stringData\":{$data}}"
if output=$(printf '%s' "$secret" | vtctl post "$secrets" "${api_flags[@]}" 2>&1) || [[ $output == "vtctl: $kubernetes: status 409: "* ]]; then
  echo "Created the Secret $name."
else
  echo "Cannot create the Secret $name: $output. Create a Secret with the key \`secret\`, and set cluster.secretName to its name."
  exit 1
fi
