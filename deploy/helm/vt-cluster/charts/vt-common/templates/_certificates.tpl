{{/* Objects for cert-manager. Takes "root", and the components in "names". */}}
{{- define "vt.certificates" -}}
{{- $values := .root.Values.tls.certManager -}}
{{- if $values.enabled }}
{{- $issuer := $values.issuerRef }}
{{- if not $issuer }}
{{- $selfSigned := dict "root" .root "name" "self-signed" }}
{{- $ca := dict "root" .root "name" "ca" }}
{{- $issuer = dict "name" (include "vt.component" $ca) "kind" "Issuer" }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "vt.metadata" $selfSigned | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "vt.metadata" $ca | nindent 2 }}
spec:
  isCA: true
  commonName: {{ include "vt.component" $ca }}
  secretName: {{ include "vt.component" $ca }}
  duration: 87600h
  # Clients trust this key, so a renewal must keep it.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ include "vt.component" $selfSigned }}, kind: Issuer}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "vt.metadata" $ca | nindent 2 }}
spec:
  ca: {secretName: {{ include "vt.component" $ca }}}
{{- end }}
{{- $dnsNames := list }}
{{- range $name := ternary (append .names "archive") .names (eq true .root.Values.archive.enabled) }}
{{- $ctx := dict "root" $.root "name" $name }}
{{- $service := include "vt.component" $ctx }}
{{- $qualified := printf "%s.%s" $service $.root.Release.Namespace }}
{{- $dnsNames = concat $dnsNames (list $service $qualified (printf "%s.svc" $qualified) (include "vt.host" $ctx)) }}
{{- if eq $name "vtstorage" }}{{ $dnsNames = append $dnsNames (printf "*.%s" (include "vt.host" $ctx)) }}{{ end }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "vt.metadata" (dict "root" .root "name" "tls") | nindent 2 }}
spec:
  secretName: {{ .root.Values.tls.secretName }}
  dnsNames:
    {{- /* localhost is for port forwarding. */}}
    {{- concat $dnsNames (list "localhost") (default (list) $values.extraDnsNames) | uniq | toYaml | nindent 4 }}
  # Nodes also present it to each other as clients.
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
  issuerRef:
    {{- toYaml $issuer | nindent 4 }}
{{- end }}
{{- end -}}
