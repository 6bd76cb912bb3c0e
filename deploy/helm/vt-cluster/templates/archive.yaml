{{- include "vt.init" . }}
{{- include "vt.archive" (dict "root" . "storage" "vtstorage" "select" "vtselect" "policy" .Values.vtselect.networkPolicy) }}
