{{/* Jobs that run one of the chart's scripts with vtctl before a release is changed. */}}

{{/* The spec of a Job. Takes the arguments of vt.vtctl.pod except "name", and the deadline in "seconds". */}}
{{- define "vt.job" -}}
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
    {{- /* Not the labels of storage pods: services must not select this pod. */}}
    {{- include "vt.vtctl.podMetadata" (dict "root" .root "name" "hook") | nindent 4 }}
  spec:
    {{- include "vt.vtctl.pod" (merge (dict "name" "vtstorage") .) | nindent 4 }}
{{- end -}}
