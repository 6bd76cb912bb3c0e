{{- /* Creates no objects. Fails the installation if values are invalid. */}}
{{- include "vt.init" . }}
{{- $errors := list }}
{{- $storage := .Values.vtstorage }}
{{- if and $storage.enabled (lt (int $storage.replicaCount) (int .Values.replicationFactor)) }}
{{- $errors = append $errors (printf "vtstorage.replicaCount (%v) is less than replicationFactor (%v)" $storage.replicaCount .Values.replicationFactor) }}
{{- end }}
{{- /* The drain runs first, and cannot finish until the replication factor is lower. */}}
{{- $live := include "vt.live" (dict "root" . "name" "vtstorage") | fromYaml }}
{{- $liveFactor := regexFind "--replicationFactor=[0-9]+" (include "vt.liveFlags" $live) | trimPrefix "--replicationFactor=" | int }}
{{- if and $storage.enabled (gt $liveFactor (int $storage.replicaCount)) (gt (dig "spec" "replicas" 0 $live | int) (int $storage.replicaCount)) }}
{{- $errors = append $errors (printf "vtstorage.replicaCount (%v) is less than the current replication factor (%d): lower replicationFactor first, in a separate upgrade, with confirm.replicationFactor=%v" $storage.replicaCount $liveFactor $storage.replicaCount) }}
{{- end }}
{{- range $name := list "vtinsert" "vtselect" }}
{{- $values := get $.Values $name }}
{{- $args := default (dict) $values.extraArgs }}
{{- /* Flags can also come from a file or the environment; and with `fullnameOverride`, another release may have the storage nodes. */}}
{{- $isConfiguredElsewhere := or (hasKey $args "config") $values.envFrom (contains "storagenode" (toJson $values.env | lower)) $.Values.fullnameOverride }}
{{- $hasMembers := and (eq $name "vtselect") $.Values.federation.members }}
{{- if and $values.enabled (not (or $storage.enabled $hasMembers (hasKey $args "storageNode") $isConfiguredElsewhere)) }}
{{- $errors = append $errors (printf "%s has no storage nodes: set vtstorage.enabled, or list them in %s.extraArgs.storageNode" $name $name) }}
{{- end }}
{{- end }}
{{- range $name := list "vtinsert" "vtselect" }}
{{- $service := (get $.Values $name).service }}
{{- if and (eq "None" (toString $service.clusterIP)) (eq "ClusterIP" $service.type) }}
{{- $component := include "vt.component" (dict "root" $ "name" $name) }}
{{- if not (has (lookup "v1" "Service" $.Release.Namespace $component | dig "spec" "clusterIP" "None") (list "" "None")) }}
{{- $errors = append $errors (printf "%s.service.clusterIP: Kubernetes cannot make an existing service headless. Delete it first: kubectl -n %s delete service %s" $name $.Release.Namespace $component) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $storage.enabled (include "vt.storage.changesTls" .) }}
{{- $errors = append $errors "TLS cannot be turned on or off while several storage nodes run: nodes with and without TLS cannot reach each other. Follow docs/security/tls.md" }}
{{- end }}
{{- if and $storage.enabled (include "vt.cluster.changesSecret" .) }}
{{- $errors = append $errors "cluster.secretName differs from the secret of the running storage nodes, which would reject the new nodes. Start with a copy of the current secret, then rotate it (docs/security/tls.md)" }}
{{- end }}
{{- $unauthenticated := list }}
{{- range $name := list "vtinsert" "vtselect" "vtstorage" }}
{{- $values := get $.Values $name }}
{{- $given := pick $values "extraArgs" "env" | toJson | lower }}
{{- $isConfiguredElsewhere := or (hasKey (default (dict) $values.extraArgs) "config") $values.envFrom (regexMatch "secretfile|tlscafile" $given) }}
{{- $onlyFederates := and (eq $name "vtselect") (or (and $.Values.federation.members (not $storage.enabled)) (regexMatch "storagenode.(bearertoken|username)" $given)) }}
{{- if and $values.enabled (not (or $isConfiguredElsewhere $onlyFederates)) }}{{ $unauthenticated = append $unauthenticated $name }}{{ end }}
{{- end }}
{{- if and $unauthenticated (not (or .Values.tls.secretName (include "vt.cluster.secretName" .))) }}
{{- $errors = append $errors (printf "%s would not start without a cluster secret, which the chart cannot generate here: set cluster.secretName to a Secret with the key `secret`, with the same content in all releases of the cluster" (join ", " $unauthenticated)) }}
{{- end }}
{{- if and $storage.enabled .Values.auth.secretName (not .Values.auth.operatorSecretName) }}
{{- $errors = append $errors "auth.secretName needs auth.operatorSecretName: set it to a Secret with the token of the user that drains storage nodes" }}
{{- end }}
{{- if and $storage.enabled (include "vt.users.areInValues" .) }}
{{- $hasAdmin := false }}
{{- range .Values.auth.users }}{{ if and .token_sha256 (has "admin" .permissions) }}{{ $hasAdmin = true }}{{ end }}{{ end }}
{{- if not (and $hasAdmin .Values.auth.operatorSecretName) }}
{{- $errors = append $errors "no user can drain storage nodes: add one with the admin permission and a token_sha256 to auth.users, and set auth.operatorSecretName to a Secret with that token (docs/security/sso-providers.md)" }}
{{- end }}
{{- end }}
{{- if and (include "vt.users.hasSso" .) .Values.vtselect.enabled (not (include "vt.cluster.secretName" .)) }}
{{- $errors = append $errors "a provider with client_id needs cluster.secretName here: select nodes share SSO sessions through that secret" }}
{{- end }}
{{- $errors = concat $errors (include "vt.confirm.errors" (dict "root" . "name" "vtstorage" "live" $live) | fromJsonArray) }}
{{- $errors = concat $errors (include "vt.backup.errors" (dict "root" . "name" "vtstorage") | fromJsonArray) }}
{{- include "vt.check" (dict "root" . "names" (list "vtinsert" "vtselect" "vtstorage") "errors" $errors) }}
