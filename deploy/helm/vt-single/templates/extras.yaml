{{- include "vt.init" . }}
{{- include "vt.extras" . }}
