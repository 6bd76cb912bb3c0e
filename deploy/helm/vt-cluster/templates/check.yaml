{{- /* Makes nothing: ends the installation where values are wrong. */}}
{{- include "vt.begin" . }}
{{- $wrong := list }}
{{- $storage := .Values.vtstorage }}
{{- if and $storage.enabled (lt (int $storage.replicaCount) (int .Values.replicationFactor)) }}
{{- $wrong = append $wrong (printf "vtstorage.replicaCount (%v) is less than replicationFactor (%v)" $storage.replicaCount .Values.replicationFactor) }}
{{- end }}
{{- /* Nodes are drained first, and the others can only take their spans once they keep fewer copies. */}}
{{- $live := include "vt.live" (dict "root" . "name" "vtstorage") | fromYaml }}
{{- $copies := regexFind "--replicationFactor=[0-9]+" (include "vt.liveFlags" $live) | trimPrefix "--replicationFactor=" | int }}
{{- if and $storage.enabled (gt $copies (int $storage.replicaCount)) (gt (dig "spec" "replicas" 0 $live | int) (int $storage.replicaCount)) }}
{{- $wrong = append $wrong (printf "vtstorage.replicaCount (%v) is less than the current replication factor (%d): lower replicationFactor first, in a separate upgrade, and confirm it: kubectl exec POD -- vtctl settings replication_factor=%v --yes" $storage.replicaCount $copies $storage.replicaCount) }}
{{- end }}
{{- range $name := list "vtinsert" "vtselect" }}
{{- $values := get $.Values $name }}
{{- $args := default (dict) $values.extraArgs }}
{{- /* Flags can also come from a file or the environment; and with `fullnameOverride`, another release may have the storage nodes. */}}
{{- $isToldElsewhere := or (hasKey $args "config") $values.envFrom (contains "storagenode" (toJson $values.env | lower)) $.Values.fullnameOverride }}
{{- if and $values.enabled (not (or $storage.enabled (hasKey $args "storageNode") $isToldElsewhere)) }}
{{- $wrong = append $wrong (printf "%s has no storage nodes: set vtstorage.enabled, or name some in %s.extraArgs.storageNode" $name $name) }}
{{- end }}
{{- end }}
{{- range $name := list "vtinsert" "vtselect" }}
{{- $service := (get $.Values $name).service }}
{{- if and (eq "None" (toString $service.clusterIP)) (eq "ClusterIP" $service.type) }}
{{- $component := include "vt.component" (dict "root" $ "name" $name) }}
{{- if not (has (lookup "v1" "Service" $.Release.Namespace $component | dig "spec" "clusterIP" "None") (list "" "None")) }}
{{- $wrong = append $wrong (printf "%s.service.clusterIP: Kubernetes cannot make an existing service headless. Delete it first: kubectl -n %s delete service %s" $name $.Release.Namespace $component) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $storage.enabled (include "vt.storage.changesTls" .) }}
{{- $wrong = append $wrong "TLS cannot be turned on or off while several storage nodes run: nodes with and without TLS cannot reach each other. Follow docs/security/tls.md" }}
{{- end }}
{{- if and $storage.enabled (include "vt.cluster.changesSecret" .) }}
{{- $wrong = append $wrong "cluster.secretName names another secret than storage nodes run with: they would reject nodes that use it. Start with a copy of the current secret, then rotate it (docs/security/tls.md)" }}
{{- end }}
{{- if and .Values.auth.secretName (not .Values.auth.operatorSecretName) }}
{{- $wrong = append $wrong "auth.secretName needs auth.operatorSecretName: the token of the user that drains storage nodes" }}
{{- end }}
{{- if include "vt.users.areInValues" . }}
{{- $hasOperator := false }}
{{- range .Values.auth.users }}{{ if and .token_sha256 (has "admin" .rights) }}{{ $hasOperator = true }}{{ end }}{{ end }}
{{- if not (and $hasOperator .Values.auth.operatorSecretName) }}
{{- $wrong = append $wrong "storage nodes are drained by a user: auth.users needs one with the right admin and a token_sha256, and auth.operatorSecretName a Secret with that token (docs/security/sso-providers.md)" }}
{{- end }}
{{- end }}
{{- if and (include "vt.users.signIn" .) .Values.vtselect.enabled (not (include "vt.cluster.secretName" .)) }}
{{- $wrong = append $wrong "a provider with client_id needs cluster.secretName here: select nodes share SSO sessions through that secret" }}
{{- end }}
{{- include "vt.check" (dict "root" . "names" (list "vtinsert" "vtselect" "vtstorage") "wrong" $wrong) }}
