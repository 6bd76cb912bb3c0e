{{- /* A copy of deploy/helm/shared/_secrets.tpl, by document.py: to be changed there. */}}
{{/* Secrets of pods: which there are, where they are mounted, and the flags that name them. */}}

{{/* The secrets of a component by their folder in /etc/vt, as JSON */}}
{{- define "vt.secrets" -}}
{{- $secrets := dict "tls" .root.Values.tls.secretName "auth" .root.Values.auth.secretName -}}
{{- if ne .name "server" -}}
{{- $_ := set $secrets "cluster" (include "vt.cluster.secretName" .root) -}}
{{- end -}}
{{- if and .root.Values.auth.secretName (eq .name "vtstorage") -}}
{{- $_ := set $secrets "operator" .root.Values.auth.operatorSecretName -}}
{{- end -}}
{{- if include "vt.masks" . -}}
{{- $_ := set $secrets "mask-key" .root.Values.mask.hashKeySecretName -}}
{{- end -}}
{{- $found := dict -}}
{{- range $folder, $secret := $secrets -}}
{{- if $secret }}{{ $_ := set $found $folder $secret }}{{ end -}}
{{- end -}}
{{- toJson $found -}}
{{- end -}}

{{/* Whether the component takes spans, and has rules for masking them */}}
{{- define "vt.masks" -}}
{{- if and .root.Values.mask.rules (has .name (list "server" "vtinsert")) }}true{{ end -}}
{{- end -}}

{{- define "vt.maskRulesName" -}}
{{- include "vt.component" (dict "root" . "name" "mask") -}}
{{- end -}}

{{- define "vt.secretVolume" -}}
{{- ternary "cluster-secret" . (eq . "cluster") -}}
{{- end -}}

{{/* The flags of any program about its listener, its users, masking and the cluster's secret, as JSON */}}
{{- define "vt.secretFlags" -}}
{{- $secrets := include "vt.secrets" . | fromJson -}}
{{- $flags := dict -}}
{{- if $secrets.tls -}}
{{- $flags = dict "tls" true "tlsCertFile" "/etc/vt/tls/tls.crt" "tlsKeyFile" "/etc/vt/tls/tls.key" -}}
{{- end -}}
{{- if $secrets.auth }}{{ $_ := set $flags "auth.config" "/etc/vt/auth/auth.toml" }}{{ end -}}
{{- if $secrets.cluster }}{{ $_ := set $flags "cluster.secretFile" "/etc/vt/cluster/secret" }}{{ end -}}
{{- if include "vt.masks" . }}{{ $_ := set $flags "mask.config" "/etc/vt/mask/mask.toml" }}{{ end -}}
{{- if get $secrets "mask-key" }}{{ $_ := set $flags "mask.hashKeyFile" "/etc/vt/mask-key/key" }}{{ end -}}
{{- toJson $flags -}}
{{- end -}}
