{{- /* Creates no objects. Fails the installation if values are invalid. */}}
{{- include "vt.init" . }}
{{- include "vt.check" (dict "root" . "names" (list "server") "errors" list) }}
