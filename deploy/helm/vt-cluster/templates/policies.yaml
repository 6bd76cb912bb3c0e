{{- /* Optional objects of each component: disruption budget, network policy, scrape configuration and credentials. */}}
{{- include "vt.init" . }}
{{- range $name := list "vtinsert" "vtstorage" "vtselect" }}
{{- $values := get $.Values $name }}
{{- $ctx := dict "root" $ "name" $name }}
{{- if $values.enabled }}
{{- /* VictoriaTraces does not replicate, and its chart has no budget by default. vt needs one even with those values: draining two
hosts at once would take all replicas of some spans offline. */}}
{{- $hasUpstreamValues := and (eq $name "vtstorage") (hasKey $values.podDisruptionBudget "minAvailable") }}
{{- if or $values.podDisruptionBudget.enabled $hasUpstreamValues }}
---
{{ include "vt.budget" (merge (dict "budget" $values.podDisruptionBudget) $ctx) }}
{{- end }}
{{- if $values.networkPolicy.enabled }}
{{- $releasePods := omit (include "vt.selector" $ctx | fromYaml) "app.kubernetes.io/component" }}
{{- $callers := dict }}
{{- if eq $name "vtstorage" }}
{{- $callers = $releasePods }}
{{- else if and (eq $name "vtselect") $values.networkPolicy.from $.Values.vtstorage.enabled }}
{{- /* For vtctl in storage pods, which hold all the data anyway. An empty `from` admits everyone, and must stay empty. */}}
{{- $callers = include "vt.selector" (dict "root" $ "name" "vtstorage") | fromYaml }}
{{- end }}
---
{{ include "vt.networkPolicy" (merge (dict "policy" $values.networkPolicy "callers" $callers "callees" $releasePods) $ctx) }}
{{- end }}
{{- include "vt.scrapes" $ctx }}
{{- include "vt.credentials.secret" $ctx }}
{{- end }}
{{- end }}
