{{- include "vt.init" . }}
{{- if .Values.vtstorage.enabled }}
---
{{ include "vt.test.pod" (dict "root" . "name" "vtstorage" "addr" (include "vt.storage.addr" .) "path" "/cluster/in_sync?wait=60s&allow_rebalancing=true") }}
{{- end }}
{{- range $name := list "vtinsert" "vtselect" }}
{{- include "vt.test.service" (dict "root" $ "name" $name "policy" (get $.Values $name).networkPolicy) }}
{{- end }}
