---
# Source: vt-cluster/templates/policies.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: traces-vt-cluster-vtinsert
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtinsert
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "vt-cluster"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: vtinsert
  policyTypes: [Ingress]
  ingress:
    - from:
      - namespaceSelector: {}
      ports:
      - port: http
      - port: otlpgrpc-tcp
      - port: otlphttp-tcp
---
# Source: vt-cluster/templates/policies.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: traces-vt-cluster-vtstorage
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtstorage
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "vt-cluster"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: vtstorage
  policyTypes: [Ingress]
  ingress:
    - from:
      - podSelector:
          matchLabels:
            app.kubernetes.io/instance: traces
            app.kubernetes.io/name: vt-cluster
      - podSelector: {}
      ports:
      - port: http
---
# Source: vt-cluster/templates/policies.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: traces-vt-cluster-vtselect
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtselect
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "vt-cluster"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: vtselect
  policyTypes: [Ingress]
  ingress:
    - ports:
      - port: http
---
# Source: vt-cluster/templates/policies.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: traces-vt-cluster-vtinsert
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtinsert
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "vt-cluster"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: vtinsert
---
# Source: vt-cluster/templates/policies.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: traces-vt-cluster-vtstorage
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtstorage
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "vt-cluster"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: vtstorage
---
# Source: vt-cluster/templates/policies.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: traces-vt-cluster-vtselect
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtselect
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "vt-cluster"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: vtselect
---
# Source: vt-cluster/templates/extras.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  annotations:
    owner: tracing
    role: tracing
  labels:
    app.kubernetes.io/component: account
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  name: traces-vt-cluster
  namespace: tracing
automountServiceAccountToken: false
---
# Source: vt-cluster/templates/extras.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: traces-vt-cluster-query-secret
  namespace: tracing
  labels:
    app.kubernetes.io/component: query
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    argocd.argoproj.io/sync-wave: "-1"
    owner: tracing
automountServiceAccountToken: false
---
# Source: vt-cluster/templates/extras.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: 'traces-extra'
---
# Source: vt-cluster/templates/storage.yaml
# Not in the pod template, where a new replica count would restart all pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: traces-vt-cluster-vtstorage
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtstorage
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
data:
  bootstrapExpect: "3"
---
# Source: vt-cluster/templates/extras.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: traces-vt-cluster-query-secret
  namespace: tracing
  labels:
    app.kubernetes.io/component: query
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    argocd.argoproj.io/sync-wave: "-1"
    owner: tracing
rules:
  # Kubernetes cannot restrict `create` to a name.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
# Source: vt-cluster/templates/storage.yaml
# Lets a terminating pod check whether it must drain its node: see files/leave.sh.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: traces-vt-cluster-vtstorage
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtstorage
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [traces-vt-cluster-vtstorage], verbs: [get]}
  - {apiGroups: [""], resources: [namespaces], resourceNames: ["tracing"], verbs: [get]}
---
# Source: vt-cluster/templates/extras.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: traces-vt-cluster-query-secret
  namespace: tracing
  labels:
    app.kubernetes.io/component: query
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    argocd.argoproj.io/sync-wave: "-1"
    owner: tracing
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: traces-vt-cluster-query-secret}
subjects:
  - {kind: ServiceAccount, name: traces-vt-cluster-query-secret, namespace: tracing}
---
# Source: vt-cluster/templates/storage.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: traces-vt-cluster-vtstorage
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtstorage
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: traces-vt-cluster-vtstorage}
subjects:
  - {kind: ServiceAccount, name: traces-vt-cluster, namespace: tracing}
---
# Source: vt-cluster/templates/deployments.yaml
apiVersion: v1
kind: Service
metadata:
  name: traces-vt-cluster-vtinsert
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtinsert
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "vt-cluster"
    app.kubernetes.io/instance: "traces"
    app.kubernetes.io/component: vtinsert
  ports:
    - {name: http, port: 10481, targetPort: http, appProtocol: kubernetes.io/h2c}
    - {name: otlpgrpc-tcp, port: 4317, targetPort: otlpgrpc-tcp, appProtocol: grpc}
    - {name: otlphttp-tcp, port: 4318, targetPort: otlphttp-tcp, appProtocol: http}
---
# Source: vt-cluster/templates/deployments.yaml
apiVersion: v1
kind: Service
metadata:
  name: traces-vt-cluster-vtselect
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtselect
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "vt-cluster"
    app.kubernetes.io/instance: "traces"
    app.kubernetes.io/component: vtselect
  ports:
    - {name: http, port: 10471, targetPort: http, appProtocol: kubernetes.io/h2c}
---
# Source: vt-cluster/templates/storage.yaml
apiVersion: v1
kind: Service
metadata:
  name: traces-vt-cluster-vtstorage
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtstorage
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  clusterIP: None
  # Nodes must find each other even while they are not ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "vt-cluster"
    app.kubernetes.io/instance: "traces"
    app.kubernetes.io/component: vtstorage
  ports:
    - {name: http, port: 10491, targetPort: http, appProtocol: tcp}
---
# Source: vt-cluster/templates/deployments.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: traces-vt-cluster-vtinsert
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtinsert
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
    vt/replicas-omitted: "true"
spec:
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: "vt-cluster"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: vtinsert
  template:
    metadata:
      labels:
        app: vtinsert
        app.kubernetes.io/component: vtinsert
        app.kubernetes.io/instance: traces
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: vt-cluster
        app.kubernetes.io/version: 0.8.0
        helm.sh/chart: vt-cluster-0.8.0
        team: tracing
      annotations:
        owner: tracing
    spec:
      serviceAccountName: traces-vt-cluster
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      imagePullSecrets:
        - name: pull
      securityContext:
        fsGroup: 1000
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: vtinsert
                  app.kubernetes.io/instance: traces
                  app.kubernetes.io/name: vt-cluster
              topologyKey: kubernetes.io/hostname
            weight: 100
      volumes:
        - name: cluster-secret
          secret:
            secretName: cluster-secret
      containers:
        - name: vtinsert
          command: ["/usr/local/bin/vtinsert"]
          args:
            - "--cluster.secretFile=/etc/vt/cluster/secret"
            - "--http.shutdownDelay=15s"
            - "--httpListenAddr=:10481"
            - "--loggerFormat=json"
            - "--otlpGRPCListenAddr=:4317,:4318"
            - "--storageNode=traces-vt-cluster-vtstorage.tracing.svc.cluster.local:10491"
          ports:
            - {name: http, containerPort: 10481}
            - {name: otlpgrpc-tcp, containerPort: 4317}
            - {name: otlphttp-tcp, containerPort: 4318}
          image: registry.example/vt/vt:0.8.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          livenessProbe:
            periodSeconds: 15
            tcpSocket:
              port: http
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /-/ready
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 50m
              memory: 128Mi
          volumeMounts:
            - mountPath: /etc/vt/cluster
              name: cluster-secret
              readOnly: true
          env:
            - name: VTCTL_ADDR
              value: 127.0.0.1:10481
            - name: VTCTL_CLUSTER_SECRETFILE
              value: /etc/vt/cluster/secret
            - name: TZ
              value: UTC
---
# Source: vt-cluster/templates/deployments.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: traces-vt-cluster-vtselect
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtselect
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
    vt/replicas-omitted: "true"
spec:
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: "vt-cluster"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: vtselect
  template:
    metadata:
      labels:
        app: vtselect
        app.kubernetes.io/component: vtselect
        app.kubernetes.io/instance: traces
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: vt-cluster
        app.kubernetes.io/version: 0.8.0
        helm.sh/chart: vt-cluster-0.8.0
        team: tracing
      annotations:
        owner: tracing
    spec:
      serviceAccountName: traces-vt-cluster
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      imagePullSecrets:
        - name: pull
      securityContext:
        fsGroup: 1000
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: vtselect
                  app.kubernetes.io/instance: traces
                  app.kubernetes.io/name: vt-cluster
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
        -
          labelSelector:
            matchLabels:
              app.kubernetes.io/component: vtselect
              app.kubernetes.io/instance: traces
              app.kubernetes.io/name: vt-cluster
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
      volumes:
        - name: cluster-secret
          secret:
            secretName: cluster-secret
        - name: query-token
          secret:
            secretName: traces-vt-cluster-query
      containers:
        - name: vtselect
          command: ["/usr/local/bin/vtselect"]
          args:
            - "--auth.queryTokenFile=/etc/vt/query-token/token"
            - "--cluster.secretFile=/etc/vt/cluster/secret"
            - "--http.shutdownDelay=15s"
            - "--httpListenAddr=:10471"
            - "--loggerFormat=json"
            - "--storageNode=traces-vt-cluster-vtstorage.tracing.svc.cluster.local:10491"
          ports:
            - {name: http, containerPort: 10471}
          image: registry.example/vt/vt:0.8.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          livenessProbe:
            periodSeconds: 15
            tcpSocket:
              port: http
            timeoutSeconds: 5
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
              cpu: 50m
              memory: 128Mi
          volumeMounts:
            - mountPath: /etc/vt/cluster
              name: cluster-secret
              readOnly: true
            - mountPath: /etc/vt/query-token
              name: query-token
              readOnly: true
          env:
            - name: VTCTL_ADDR
              value: 127.0.0.1:10471
            - name: VTCTL_CLUSTER_SECRETFILE
              value: /etc/vt/cluster/secret
---
# Source: vt-cluster/templates/deployments.yaml
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: traces-vt-cluster-vtinsert
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtinsert
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: traces-vt-cluster-vtinsert}
  minReplicas: 2
  maxReplicas: 10
  metrics:
    - resource:
        name: cpu
        target:
          averageValue: 175m
          type: AverageValue
      type: Resource
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 300
---
# Source: vt-cluster/templates/deployments.yaml
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: traces-vt-cluster-vtselect
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtselect
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: traces-vt-cluster-vtselect}
  minReplicas: 2
  maxReplicas: 10
  metrics:
    - resource:
        name: cpu
        target:
          averageValue: 175m
          type: AverageValue
      type: Resource
---
# Source: vt-cluster/templates/storage.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: traces-vt-cluster-vtstorage
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtstorage
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    owner: tracing
spec:
  replicas: 5
  serviceName: traces-vt-cluster-vtstorage
  # Start all pods at once: the nodes of a new cluster wait for each other.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: "vt-cluster"
      app.kubernetes.io/instance: "traces"
      app.kubernetes.io/component: vtstorage
  template:
    metadata:
      labels:
        app: vtstorage
        app.kubernetes.io/component: vtstorage
        app.kubernetes.io/instance: traces
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: vt-cluster
        app.kubernetes.io/version: 0.8.0
        helm.sh/chart: vt-cluster-0.8.0
        team: tracing
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        owner: tracing
    spec:
      serviceAccountName: traces-vt-cluster
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 3660
      imagePullSecrets:
        - name: pull
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      priorityClassName: high
      nodeSelector:
        disk: ssd
      tolerations:
        - key: storage
          operator: Exists
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: vtstorage
                  app.kubernetes.io/instance: 'traces'
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
        -
          labelSelector:
            matchLabels:
              app.kubernetes.io/component: vtstorage
              app.kubernetes.io/instance: traces
              app.kubernetes.io/name: vt-cluster
          maxSkew: 1
          nodeTaintsPolicy: Honor
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
      volumes:
        - name: cluster-secret
          secret:
            secretName: cluster-secret
        - name: kubernetes
          projected:
            sources:
            - serviceAccountToken:
                path: token
            - configMap:
                items:
                - key: ca.crt
                  path: ca.crt
                name: kube-root-ca.crt
                optional: true
        - emptyDir: {}
          name: scratch
      containers:
        - name: vtstorage
          command: ["/usr/local/bin/vtstorage"]
          args:
            - "--cluster.advertiseAddr=$(POD_NAME).traces-vt-cluster-vtstorage.tracing.svc.cluster.local:10491"
            - "--cluster.bootstrapExpect=$(BOOTSTRAP_EXPECT)"
            - "--cluster.peers=traces-vt-cluster-vtstorage.tracing.svc.cluster.local:10491"
            - "--cluster.secretFile=/etc/vt/cluster/secret"
            - "--http.shutdownDelay=5s"
            - "--httpListenAddr=:10491"
            - "--loggerFormat=json"
            - "--replicationFactor=3"
            - "--retention.maxDiskSpaceUsageBytes=50GiB"
            - "--retentionPeriod=30d"
            - "--selectNode=traces-vt-cluster-vtselect.tracing.svc.cluster.local:10471"
            - "--storage.walSync=always"
            - "--storageDataPath=/storage"
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: BOOTSTRAP_EXPECT
              valueFrom: {configMapKeyRef: {name: traces-vt-cluster-vtstorage, key: bootstrapExpect}}
            - name: VTCTL_ADDR
              value: 127.0.0.1:10491
            - name: VTCTL_CLUSTER_SECRETFILE
              value: /etc/vt/cluster/secret
          ports:
            - {name: http, containerPort: 10491}
          image: registry.example/vt/vt:0.8.0
          imagePullPolicy: IfNotPresent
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
          lifecycle:
            preStop:
              exec:
                command:
                - /bin/bash
                - -uo
                - pipefail
                - -c
                - |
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
                - leave.sh
                - /apis/apps/v1/namespaces/tracing/statefulsets/traces-vt-cluster-vtstorage
                - traces-vt-cluster-vtstorage
                - traces-vt-cluster-vtstorage.tracing.svc.cluster.local:10491
                - "3600"
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: 200m
              memory: 512Mi
          volumeMounts:
            - mountPath: /storage
              name: vtstorage-volume
            - mountPath: /etc/vt/cluster
              name: cluster-secret
              readOnly: true
            - mountPath: /etc/vt/kubernetes
              name: kubernetes
              readOnly: true
            - mountPath: /scratch
              name: scratch
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: vtstorage-volume
        annotations:
          c: d
        labels:
          a: b
      spec:
        accessModes:
          - ReadWriteOnce
        storageClassName: "gp3"
        resources: {requests: {storage: 100Gi}}
---
# Source: vt-cluster/templates/extras.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: traces-vt-cluster-query-secret-6d7a06e9
  namespace: tracing
  labels:
    app.kubernetes.io/component: query
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    argocd.argoproj.io/sync-wave: "-1"
    owner: tracing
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
        app.kubernetes.io/name: vt-cluster
        app.kubernetes.io/version: 0.8.0
        helm.sh/chart: vt-cluster-0.8.0
        team: tracing
    spec:
      restartPolicy: Never
      serviceAccountName: traces-vt-cluster-query-secret
      automountServiceAccountToken: true
      enableServiceLinks: false
      imagePullSecrets:
        - name: pull
      securityContext:
        fsGroup: 1000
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
                    app.kubernetes.io/name: "vt-cluster"
                    app.kubernetes.io/instance: "traces"
                    app.kubernetes.io/component: vtselect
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
            - "traces-vt-cluster-query"
            - "{\"annotations\":{\"argocd.argoproj.io/sync-options\":\"Prune=false\",\"helm.sh/resource-policy\":\"keep\",\"meta.helm.sh/release-name\":\"traces\",\"meta.helm.sh/release-namespace\":\"tracing\"},\"labels\":{\"app.kubernetes.io/managed-by\":\"Helm\"},\"name\":\"traces-vt-cluster-query\"}"
            - "auth.queryTokenSecretName"
            - "token"
          image: registry.example/vt/vt:0.8.0
          imagePullPolicy: IfNotPresent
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
# Source: vt-cluster/templates/deployments.yaml
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: traces-vt-cluster-vtinsert
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtinsert
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: 64m
    owner: tracing
spec:
  ingressClassName: nginx
  tls:
    - hosts:
      - traces.example
      secretName: tls
  rules:
    - host: "traces.example"
      http:
        paths:
          - path: /insert
            pathType: Prefix
            backend:
              service: {name: traces-vt-cluster-vtinsert, port: {name: http}}
          - path: /v1/traces
            pathType: Prefix
            backend:
              service: {name: traces-vt-cluster-vtinsert, port: {name: http}}
---
# Source: vt-cluster/templates/deployments.yaml
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: traces-vt-cluster-vtselect
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtselect
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: 64m
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    owner: tracing
spec:
  rules:
    - host: "traces.example"
      http:
        paths:
          - path: /select
            pathType: Prefix
            backend:
              service: {name: traces-vt-cluster-vtselect, port: {name: http}}
          - path: /ui
            pathType: Prefix
            backend:
              service: {name: traces-vt-cluster-vtselect, port: {name: http}}
          - path: /.well-known/oauth-protected-resource
            pathType: ImplementationSpecific
            backend:
              service: {name: traces-vt-cluster-vtselect, port: {name: http}}
---
# Source: vt-cluster/templates/policies.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  annotations:
    owner: tracing
  labels:
    app.kubernetes.io/component: vtselect
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    release: prometheus
    team: tracing
  name: traces-vt-cluster-vtselect
  namespace: tracing
spec:
  namespaceSelector:
    matchNames:
    - tracing
  selector:
    matchLabels:
      app.kubernetes.io/component: vtselect
      app.kubernetes.io/instance: traces
      app.kubernetes.io/name: vt-cluster
  endpoints:
    -
      interval: 30s
      path: /metrics
      port: http
---
# Source: vt-cluster/templates/policies.yaml
apiVersion: operator.victoriametrics.com/v1beta1
kind: VMServiceScrape
metadata:
  annotations:
    owner: tracing
  labels:
    app.kubernetes.io/component: vtinsert
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  name: traces-vt-cluster-vtinsert
  namespace: tracing
spec:
  namespaceSelector:
    matchNames:
    - tracing
  selector:
    matchLabels:
      app.kubernetes.io/component: vtinsert
      app.kubernetes.io/instance: traces
      app.kubernetes.io/name: vt-cluster
  endpoints:
    -
      interval: 30s
      path: /metrics
      port: http
---
# Source: vt-cluster/templates/policies.yaml
apiVersion: operator.victoriametrics.com/v1beta1
kind: VMServiceScrape
metadata:
  annotations:
    owner: tracing
  labels:
    app.kubernetes.io/component: vtstorage
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  name: traces-vt-cluster-vtstorage
  namespace: tracing
spec:
  namespaceSelector:
    matchNames:
    - tracing
  selector:
    matchLabels:
      app.kubernetes.io/component: vtstorage
      app.kubernetes.io/instance: traces
      app.kubernetes.io/name: vt-cluster
  endpoints:
    -
      interval: 30s
      path: /metrics
      port: http
---
# Source: vt-cluster/templates/tests.yaml
apiVersion: v1
kind: Pod
metadata:
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    owner: tracing
  labels:
    app.kubernetes.io/component: hook
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  name: traces-vt-cluster-vtstorage-test
  namespace: tracing
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  imagePullSecrets:
    - name: pull
  securityContext:
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 1000
    runAsNonRoot: true
    runAsUser: 1000
    seccompProfile:
      type: RuntimeDefault
  nodeSelector:
    disk: ssd
  tolerations:
    - key: storage
      operator: Exists
  # The hosts of these pods already have the image.
  affinity:
    podAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: "vt-cluster"
                app.kubernetes.io/instance: "traces"
                app.kubernetes.io/component: vtstorage
  containers:
    - name: vtctl
      command: [/usr/local/bin/vtctl]
      args:
        - "get"
        - "/cluster/in_sync?wait=60s&allow_rebalancing=true"
        - "--addr=traces-vt-cluster-vtstorage.tracing.svc.cluster.local:10491"
        - "--cluster.secretFile=/etc/vt/cluster/secret"
      image: registry.example/vt/vt:0.8.0
      imagePullPolicy: IfNotPresent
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
        - mountPath: /etc/vt/cluster
          name: cluster
          readOnly: true
  volumes:
    - name: cluster
      secret:
        optional: true
        secretName: cluster-secret
---
# Source: vt-cluster/templates/tests.yaml
apiVersion: v1
kind: Pod
metadata:
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    owner: tracing
  labels:
    app.kubernetes.io/component: hook
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  name: traces-vt-cluster-vtselect-test
  namespace: tracing
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  imagePullSecrets:
    - name: pull
  securityContext:
    fsGroup: 1000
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
                app.kubernetes.io/name: "vt-cluster"
                app.kubernetes.io/instance: "traces"
                app.kubernetes.io/component: vtselect
  containers:
    - name: vtctl
      command: [/usr/local/bin/vtctl]
      args:
        - "get"
        - "/select/jaeger/api/services"
        - "--addr=traces-vt-cluster-vtselect.tracing.svc.cluster.local:10471"
        - "--cluster.secretFile=/etc/vt/cluster/secret"
      image: registry.example/vt/vt:0.8.0
      imagePullPolicy: IfNotPresent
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
        - mountPath: /etc/vt/cluster
          name: cluster
          readOnly: true
  volumes:
    - name: cluster
      secret:
        optional: true
        secretName: cluster-secret
---
# Source: vt-cluster/templates/drain.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: traces-vt-cluster-vtstorage-drain
  namespace: tracing
  labels:
    app.kubernetes.io/component: vtstorage
    app.kubernetes.io/instance: traces
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: vt-cluster
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: vt-cluster-0.8.0
    team: tracing
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    owner: tracing
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 3600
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
        app.kubernetes.io/name: vt-cluster
        app.kubernetes.io/version: 0.8.0
        helm.sh/chart: vt-cluster-0.8.0
        team: tracing
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets:
        - name: pull
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        disk: ssd
      tolerations:
        - key: storage
          operator: Exists
      # The hosts of these pods already have the image.
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: "vt-cluster"
                    app.kubernetes.io/instance: "traces"
                    app.kubernetes.io/component: vtstorage
      containers:
        - name: vtctl
          command: ["/bin/bash", "-euo", "pipefail", "-c"]
          args:
            - |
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
              
            - drain.sh
            - "traces-vt-cluster-vtstorage"
            - "traces-vt-cluster-vtstorage.tracing.svc.cluster.local:10491"
            - "5"
            - "0"
            - "true"
          image: registry.example/vt/vt:0.8.0
          imagePullPolicy: IfNotPresent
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
            - mountPath: /etc/vt/cluster
              name: cluster
              readOnly: true
      volumes:
        - name: cluster
          secret:
            optional: true
            secretName: cluster-secret
