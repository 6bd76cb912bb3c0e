---
# Source: vt-single/templates/extras.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: account
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-single
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-single-0.8.0
  name: traces-vt-single
  namespace: tracing
automountServiceAccountToken: false
---
# Source: vt-single/templates/extras.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: traces-vt-single-query-secret
  namespace: tracing
  labels:
    app.kubernetes.io/component: query
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-single
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-single-0.8.0
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    argocd.argoproj.io/sync-wave: "-1"
automountServiceAccountToken: false
---
# Source: vt-single/templates/extras.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: traces-vt-single-query-secret
  namespace: tracing
  labels:
    app.kubernetes.io/component: query
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-single
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-single-0.8.0
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    argocd.argoproj.io/sync-wave: "-1"
rules:
  # Kubernetes cannot restrict `create` to a name.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
# Source: vt-single/templates/extras.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: traces-vt-single-query-secret
  namespace: tracing
  labels:
    app.kubernetes.io/component: query
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-single
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-single-0.8.0
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    argocd.argoproj.io/sync-wave: "-1"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: traces-vt-single-query-secret}
subjects:
  - {kind: ServiceAccount, name: traces-vt-single-query-secret, namespace: tracing}
---
# Source: vt-single/templates/server.yaml
apiVersion: v1
kind: Service
metadata:
  name: traces-vt-single-server
  namespace: tracing
  labels:
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-single
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-single-0.8.0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "vt-single"
    app.kubernetes.io/instance: "traces"
    app.kubernetes.io/component: server
  ports:
    - {name: http, port: 10428, targetPort: http, appProtocol: kubernetes.io/h2c}
    - {name: otlpgrpc-tcp, port: 4317, targetPort: otlpgrpc-tcp, appProtocol: grpc}
    - {name: otlphttp-tcp, port: 4318, targetPort: otlphttp-tcp, appProtocol: http}
---
# Source: vt-single/templates/server.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: traces-vt-single-server
  namespace: tracing
  labels:
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-single
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-single-0.8.0
spec:
  replicas: 1
  serviceName: traces-vt-single-server
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels:
      app.kubernetes.io/name: "vt-single"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: server
  template:
    metadata:
      labels:
        app: server
        app.kubernetes.io/component: server
        app.kubernetes.io/instance: traces
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: vt-single
        app.kubernetes.io/version: 0.8.0
        helm.sh/chart: vt-single-0.8.0
    spec:
      serviceAccountName: traces-vt-single
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      volumes:
        - name: query-token
          secret:
            secretName: traces-vt-single-query
      containers:
        - name: vtsingle
          command: ["/usr/local/bin/vtsingle"]
          args:
            - "--auth.queryTokenFile=/etc/vt/query-token/token"
            - "--http.shutdownDelay=5s"
            - "--httpListenAddr=:10428"
            - "--loggerFormat=json"
            - "--otlpGRPCListenAddr=:4317,:4318"
            - "--retentionPeriod=7d"
            - "--storageDataPath=/storage"
          env:
            - name: VTCTL_ADDR
              value: 127.0.0.1:10428
          ports:
            - {name: http, containerPort: 10428}
            - {name: otlpgrpc-tcp, containerPort: 4317}
            - {name: otlphttp-tcp, containerPort: 4318}
          image: vt/vt:0.8.0
          imagePullPolicy: Never
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          readinessProbe:
            httpGet:
              path: /-/ready
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 250m
              memory: 256Mi
          volumeMounts:
            - mountPath: /storage
              name: server-volume
            - mountPath: /etc/vt/query-token
              name: query-token
              readOnly: true
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: server-volume
      spec:
        accessModes:
          - ReadWriteOnce
        resources: {requests: {storage: 10Gi}}
---
# Source: vt-single/templates/extras.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: traces-vt-single-query-secret-e9658098
  namespace: tracing
  labels:
    app.kubernetes.io/component: query
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-single
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-single-0.8.0
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    argocd.argoproj.io/sync-wave: "-1"
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 300
  # Nothing else deletes the Job after `kubectl apply`, which cannot update an existing Job.
  ttlSecondsAfterFinished: 600
  # The script exits with 3 if a retry would not help.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {containerName: vtctl, operator: In, values: [3]}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: hook
        app.kubernetes.io/instance: traces
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: vt-single
        app.kubernetes.io/version: 0.8.0
        helm.sh/chart: vt-single-0.8.0
    spec:
      restartPolicy: Never
      serviceAccountName: traces-vt-single-query-secret
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      # The hosts of these pods already have the image.
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: "vt-single"
                    app.kubernetes.io/instance: "traces"
                    app.kubernetes.io/component: server
      containers:
        - name: vtctl
          command: ["/bin/bash", "-euo", "pipefail", "-c"]
          args:
            - |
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
              
            - tokens.sh
            - "/api/v1/namespaces/tracing/secrets"
            - "traces-vt-single-query"
            - "{\"annotations\":{\"argocd.argoproj.io/sync-options\":\"Prune=false\",\"helm.sh/resource-policy\":\"keep\",\"meta.helm.sh/release-name\":\"traces\",\"meta.helm.sh/release-namespace\":\"tracing\"},\"labels\":{\"app.kubernetes.io/managed-by\":\"Helm\"},\"name\":\"traces-vt-single-query\"}"
            - "auth.queryTokenSecretName"
            - "token"
          image: vt/vt:0.8.0
          imagePullPolicy: Never
          # Shows the last output in `kubectl describe`.
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          # Must fit on a full host, because the upgrade may be what frees resources.
          resources:
            requests: {cpu: 0, memory: 0}
            limits: {memory: 64Mi}
---
# Source: vt-single/templates/tests.yaml
apiVersion: v1
kind: Pod
metadata:
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
  labels:
    app.kubernetes.io/component: hook
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-single
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-single-0.8.0
  name: traces-vt-single-server-test
  namespace: tracing
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 1000
    runAsNonRoot: true
    runAsUser: 1000
    seccompProfile:
      type: RuntimeDefault
  # The hosts of these pods already have the image.
  affinity:
    podAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: "vt-single"
                app.kubernetes.io/instance: "traces"
                app.kubernetes.io/component: server
  containers:
    - name: vtctl
      command: [/usr/local/bin/vtctl]
      args:
        - "get"
        - "/select/jaeger/api/services"
        - "--addr=traces-vt-single-server.tracing.svc.cluster.local:10428"
        - "--bearerTokenFile=/etc/vt/query-token/token"
      image: vt/vt:0.8.0
      imagePullPolicy: Never
      # Shows the last output in `kubectl describe`.
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
      # Must fit on a full host, because the upgrade may be what frees resources.
      resources:
        requests: {cpu: 0, memory: 0}
        limits: {memory: 64Mi}
      volumeMounts:
        - mountPath: /etc/vt/query-token
          name: query-token
          readOnly: true
  volumes:
    - name: query-token
      secret:
        optional: true
        secretName: traces-vt-single-query
