{{/* Jobs that run one of the chart's scripts with vtctl before a release is changed. */}}

{{/* The spec of a Job. Takes "root", and:
  file, arguments   the script and its arguments
  seconds           the deadline
  image, pull       the image and its pull policy; by default those of storage nodes
  account           a dedicated service account, whose token is mounted
  mounts, volumes */}}
{{- define "vt.job" -}}
{{- $values := .root.Values.vtstorage -}}
{{- $ctx := dict "root" .root "name" "vtstorage" -}}
backoffLimit: 3
activeDeadlineSeconds: {{ int .seconds }}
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
      {{- /* Not the labels of storage pods: services must not select this pod. */}}
      {{- include "vt.labels" (dict "root" .root "name" "hook") | nindent 6 }}
  spec:
    restartPolicy: Never
    {{- /* Before the first Argo CD sync, the release's service account does not exist yet. */}}
    {{- if .account }}
    serviceAccountName: {{ .account }}
    {{- else if not .root.Values.serviceAccount.create }}
    serviceAccountName: {{ include "vt.serviceAccount" .root }}
    {{- end }}
    automountServiceAccountToken: {{ not (empty .account) }}
    enableServiceLinks: false
    {{- with include "vt.pullSecrets" (default .root.Values.global.imagePullSecrets $values.imagePullSecrets) }}
    {{- . | nindent 4 }}
    {{- end }}
    {{- with include "vt.securityContext" (dict "root" .root "context" $values.podSecurityContext) }}
    {{- . | nindent 4 }}
    {{- end }}
    {{- with $values.nodeSelector }}
    nodeSelector:
      {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- with $values.tolerations }}
    tolerations:
      {{- toYaml . | nindent 6 }}
    {{- end }}
    # The hosts of storage pods already have the image.
    affinity:
      podAffinity:
        preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "vt.selector" $ctx | nindent 18 }}
    containers:
      - name: vtctl
        command: ["/bin/bash", "-euo", "pipefail", "-c"]
        args:
          - |
            {{- .root.Files.Get (printf "files/%s" .file) | nindent 12 }}
          - {{ .file }}
          {{- range .arguments }}
          - {{ . | quote }}
          {{- end }}
        image: {{ default (include "vt.image" $ctx) .image }}
        imagePullPolicy: {{ default (include "vt.pullPolicy" $ctx) .pull }}
        # Shows the last output in `kubectl describe`.
        terminationMessagePolicy: FallbackToLogsOnError
        {{- with include "vt.securityContext" (dict "root" .root "context" $values.securityContext) }}
        {{- . | nindent 8 }}
        {{- end }}
        # Must fit on a full host, because the upgrade may be what frees resources.
        resources:
          requests: {cpu: 0, memory: 0}
          limits: {memory: 64Mi}
        {{- with .mounts }}
        volumeMounts:
          {{- toYaml . | nindent 10 }}
        {{- end }}
    {{- with .volumes }}
    volumes:
      {{- toYaml . | nindent 6 }}
    {{- end }}
{{- end -}}
