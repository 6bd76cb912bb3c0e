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
      containers:
        - name: vtsingle
          command: ["/usr/local/bin/vtsingle"]
          args:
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
