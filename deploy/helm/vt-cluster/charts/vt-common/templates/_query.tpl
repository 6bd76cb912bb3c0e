{{/* The query token, which queries need if there are no users. Like the cluster secret, it is created once and then kept. All templates
take the root context, unless they say otherwise. */}}

{{/* The name of the component that serves queries. */}}
{{- define "vt.query.component" -}}
{{- ternary "vtselect" "server" (hasKey .Values "vtselect") -}}
{{- end -}}

{{/* The Secret with the token. Empty if queries need none. */}}
{{- define "vt.query.secretName" -}}
{{- $ctx := dict "root" . "name" (include "vt.query.component" .) -}}
{{- $hasUsers := or (include "vt.users.secretName" .) (hasKey (include "vt.extraArgs" $ctx | fromJson) "auth.config") -}}
{{- if and (dig "enabled" true (get .Values $ctx.name)) (not (or $hasUsers .Values.auth.anonymousQueries)) -}}
{{- default (include "vt.component" (dict "root" . "name" "query")) .Values.auth.queryTokenSecretName -}}
{{- end -}}
{{- end -}}

{{/* False for an image of release 0.7, which the first of two upgrades keeps on the select pods. Takes "root" and "name". */}}
{{- define "vt.query.isSupported" -}}
{{- if not (regexMatch ":v?0[.]7[.][^:/]*$" (include "vt.image" .)) }}true{{ end -}}
{{- end -}}

{{/* True if a Job creates the Secret. Without cluster access, Helm would generate a new token each time. */}}
{{- define "vt.query.needsSecretJob" -}}
{{- if and (include "vt.query.secretName" .) (not .Values.auth.queryTokenSecretName) (not (include "vt.canLookup" .)) }}true{{ end -}}
{{- end -}}

{{- define "vt.query.secret" -}}
{{- if and (include "vt.query.secretName" .) (not .Values.auth.queryTokenSecretName) }}
{{- include "vt.tokenSecret" (dict "root" . "name" "query" "podOf" (include "vt.query.component" .) "keys" (list "token") "value" "auth.queryTokenSecretName") }}
{{- end }}
{{- end -}}

{{/* Errors in these values, as a JSON list. */}}
{{- define "vt.query.errors" -}}
{{- $auth := .Values.auth -}}
{{- $errors := list -}}
{{- if and (include "vt.users.secretName" .) (or $auth.anonymousQueries $auth.queryTokenSecretName) -}}
{{- $errors = append $errors "auth.anonymousQueries and auth.queryTokenSecretName have no effect with users: remove them" -}}
{{- else if and $auth.anonymousQueries $auth.queryTokenSecretName -}}
{{- $errors = append $errors "auth.queryTokenSecretName has no effect with auth.anonymousQueries: remove one of them" -}}
{{- else if and (include "vt.query.needsSecretJob" .) (not (dig "rbac" "create" true .Values.AsMap)) -}}
{{- $errors = append $errors "queries need auth.queryTokenSecretName here: without cluster access and rbac.create, the chart cannot generate a token" -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}
