{{- include "vt.init" . }}
{{- include "vt.archive" (dict "root" . "storage" "server" "select" "server" "policy" (include "vt.server.networkPolicy" . | fromJson)) }}
