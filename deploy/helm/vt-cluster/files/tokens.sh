# Creates a Secret with random tokens unless it exists, for Argo CD and `helm template … | kubectl apply`.
#
# $1 is the path of Secrets in the Kubernetes API, $2 the Secret's name, and $3 its metadata as JSON. $4 is the chart value that names
# a Secret of the user's. The other arguments are the keys of the tokens.
secrets=$1 name=$2 metadata=$3 value=$4
shift 4
access=/var/run/secrets/kubernetes.io/serviceaccount kubernetes=https://kubernetes.default.svc
api_flags=(--addr "$kubernetes" "--tlsCAFile=$access/ca.crt" "--bearerTokenFile=$access/token")

data=''
for key in "$@"; do
  data+="${data:+,}\"$key\":\"$(head -c 33 /dev/urandom | base64 -w 0)\""
done
secret="{\"apiVersion\":\"v1\",\"kind\":\"Secret\",\"metadata\":$metadata,\"stringData\":{$data}}"
if output=$(printf '%s' "$secret" | vtctl post "$secrets" "${api_flags[@]}" 2>&1); then
  echo "Created the Secret $name."
elif [[ $output == "vtctl: $kubernetes: status 409: "* ]]; then
  echo "The Secret $name already exists."
else
  echo "Cannot create the Secret $name: $output. Create it yourself, and set $value to its name."
  exit 1
fi
