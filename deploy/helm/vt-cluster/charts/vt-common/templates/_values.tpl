{{/* Validation of values. A misspelled value fails the installation, and an "idle" one, which has no effect, is listed in the notes.
generate.py generates files/values.json, which has the known values and their defaults. */}}

{{/* Completes the values. Defaults are missing after `helm upgrade --reuse-values` from an earlier chart, and are removed by `null`,
which is the value of a YAML key whose children are all commented out. Templates share the values and Helm chooses their order, so each
template calls this first. */}}
{{- define "vt.init" -}}
{{- $about := .Files.Get "files/values.json" | fromJson -}}
{{- include "vt.restoreDefaults" (dict "given" .Values "defaults" $about.defaults "needed" $about.needed) -}}
{{- if and .Values.tls.certManager.enabled (not .Values.tls.secretName) -}}
{{- $_ := set .Values.tls "secretName" (include "vt.component" (dict "root" . "name" "tls")) -}}
{{- end -}}
{{- end -}}

{{- define "vt.restoreDefaults" -}}
{{- range $key, $children := .needed -}}
{{- $default := get $.defaults $key -}}
{{- if kindIs "invalid" (index $.given $key) -}}
{{- $_ := set $.given $key $default -}}
{{- else if $children -}}
{{- include "vt.restoreDefaults" (dict "given" (get $.given $key) "defaults" $default "needed" $children) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The edit distance between the strings "a" and "b". A transposition counts as one edit. */}}
{{- define "vt.distance" -}}
{{- $a := splitList "" .a -}}
{{- $b := splitList "" .b -}}
{{- $before := list -}}
{{- $row := until (add1 (len $b) | int) -}}
{{- range $i, $x := $a -}}
{{- $next := list (add1 $i) -}}
{{- range $j, $y := $b -}}
{{- $minimum := min (add1 (index $row (add1 $j))) (add1 (last $next)) (add (index $row $j) (ternary 0 1 (eq $x $y))) -}}
{{- if and $i $j -}}
{{- if and (eq $x (index $b (sub $j 1))) (eq $y (index $a (sub $i 1))) -}}
{{- $minimum = min $minimum (add1 (index $before (sub $j 1))) -}}
{{- end -}}
{{- end -}}
{{- $next = append $next $minimum -}}
{{- end -}}
{{- $before = $row -}}
{{- $row = $next -}}
{{- end -}}
{{- last $row -}}
{{- end -}}

{{/* The key of "known" that is closest to "key", or empty. Values without effect are never suggested. */}}
{{- define "vt.nearest" -}}
{{- $found := "" -}}
{{- $minimum := 1000 -}}
{{- range $name, $children := .known -}}
{{- $distance := include "vt.distance" (dict "a" (lower $.key) "b" (lower $name)) | int -}}
{{- $begins := hasPrefix (trunc (max 5 (div (mul 3 (len $.key)) 4) | int) $.key) $name -}}
{{- $isIdle := or (hasKey $children "idle") (not (dig "enabled" "idle" true $children)) -}}
{{- if and (lt $distance $minimum) (not $isIdle) (or $begins (le (mul 3 $distance) (len $.key))) -}}
{{- $found = $name -}}
{{- $minimum = $distance -}}
{{- end -}}
{{- end -}}
{{- $found -}}
{{- end -}}

{{/* Checks the values "given" at "path", and appends to the lists `errors` and `idle` of "found". */}}
{{- define "vt.checkKeys" -}}
{{- range $key, $value := .given -}}
{{- $path := printf "%s%s" $.path $key -}}
{{- $known := get $.known $key -}}
{{- if and (not (hasKey $.known $key)) (eq $.path "global.") -}}
{{- /* It may belong to the parent chart or a sibling chart, so it is never an error. */ -}}
{{- with include "vt.nearest" (dict "key" $key "known" $.known) -}}
{{- $_ := set $.found "idle" (append $.found.idle (printf "%s: did you mean global.%s?" $path .)) -}}
{{- end -}}
{{- else if not (hasKey $.known $key) -}}
{{- $near := include "vt.nearest" (dict "key" $key "known" $.known) -}}
{{- $suggestions := ternary (list (printf "%s%s" $.path $near)) (get $.places $key) (ne $near "") -}}
{{- $groups := get $.groups $key -}}
{{- if and $near $groups }}{{ $suggestions = $groups }}{{ end -}}
{{- /* An unknown key in a security setting is always an error: ignoring it could leave access open. */ -}}
{{- if and $value (not $suggestions) }}{{ $suggestions = get $.places $.path }}{{ end -}}
{{- if $suggestions -}}
{{- $_ := set $.found "errors" (append $.found.errors (printf "%s is not a value of this chart: did you mean %s?" $path (join " or " $suggestions))) -}}
{{- else -}}
{{- /* It may exist only as a YAML anchor, so it is not an error. */ -}}
{{- $hint := ternary (printf ": did you mean %s?" (join " or " $groups)) "" (not (empty $groups)) -}}
{{- $_ := set $.found "idle" (append $.found.idle (printf "%s%s" $path $hint)) -}}
{{- end -}}
{{- else if hasKey $known "idle" -}}
{{- if and $value (ne (toJson $value) (toJson $known.idle)) -}}
{{- $_ := set $.found "idle" (append $.found.idle $path) -}}
{{- end -}}
{{- else if and $known (kindIs "map" $value) -}}
{{- include "vt.checkKeys" (dict "given" $value "known" $known "path" (printf "%s." $path) "places" $.places "groups" $.groups "found" $.found) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The errors and idle values among all values, as YAML. */}}
{{- define "vt.findings" -}}
{{- $about := .Files.Get "files/values.json" | fromJson -}}
{{- $found := dict "errors" list "idle" list -}}
{{- /* Helm adds a key for each dependency. */ -}}
{{- $given := omit .Values "vt-common" -}}
{{- include "vt.checkKeys" (dict "given" $given "known" $about.known "places" $about.places "groups" $about.groups "path" "" "found" $found) -}}
{{- range $name := list "server" "vtinsert" "vtselect" "vtstorage" -}}
{{- with get $.Values $name -}}
{{- $own := include "vt.listener" (dict "root" $ "name" $name) -}}
{{- range $index, $listener := .http -}}
{{- if ne (toJson $listener) $own -}}
{{- $_ := set $found "idle" (append $found.idle (printf "%s.http[%d] (%v): only one listener is supported" $name $index $listener.name)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toYaml $found -}}
{{- end -}}

{{/* Fails the installation with all errors: the chart's own "errors", misspelled values, and VictoriaTraces security settings that vt
configures differently. "names" are the components. */}}
{{- define "vt.check" -}}
{{- $errors := concat .errors (include "vt.findings" .root | fromYaml).errors -}}
{{- range $name := .names -}}
{{- range (get $.root.Values $name).http -}}
{{- if or .tls .mtls .tlsCertFile .tlsAutocertHosts .mtlsCAFile -}}
{{- $errors = append $errors (printf "%s.http cannot configure TLS in this chart: set tls.secretName, which applies to all nodes" $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $name := .names -}}
{{- $ingress := default (dict) (get $.root.Values $name).ingress -}}
{{- range $index, $host := ternary $ingress.hosts (list) (eq true $ingress.enabled) -}}
{{- /* Extra keys are harmless if name and path are set: values files shared by several charts may have them. */ -}}
{{- $others := keys (omit $host "name" "path" "port" "pathType") | sortAlpha -}}
{{- if or (not (hasKey $host "name")) (and $others (not (hasKey $host "path"))) -}}
{{- $found := ternary "no name" (join ", " $others) (empty $others) -}}
{{- $errors = append $errors (printf "%s.ingress.hosts[%d] has %s: use the keys name, path (a string or a list) and port" $name $index $found) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $name := append (without .names "vtinsert" "vtselect") "archive" -}}
{{- $statefulSet := include "vt.component" (dict "root" $.root "name" $name) -}}
{{- /* Kubernetes appends 11 characters to form a pod label, and creates no pods if that label is too long. */ -}}
{{- if and (dig "enabled" true (get $.root.Values $name)) (gt (len $statefulSet) 52) -}}
{{- $errors = append $errors (printf "%s exceeds the 52 characters allowed in a StatefulSet name: set fullnameOverride to at most %d characters" $statefulSet (sub 51 (len $name))) -}}
{{- end -}}
{{- end -}}
{{- range $key := list .root.Chart.Name (replace "vt-" "victoria-traces-" .root.Chart.Name) -}}
{{- if get $.root.Values $key -}}
{{- $errors = append $errors (printf "the values under %s are meant for a parent chart, and would be ignored: remove that key and move them to the top level" $key) -}}
{{- end -}}
{{- end -}}
{{- with include "vt.renameError" . -}}
{{- $errors = append $errors . -}}
{{- end -}}
{{- if (.root.Values.vmauth).enabled -}}
{{- $errors = append $errors "vmauth.enabled is not supported, because this chart has no auth proxy: define users for all nodes with auth.secretName" -}}
{{- end -}}
{{- if and .root.Values.mask.hashKeySecretName (not .root.Values.mask.rules) -}}
{{- $errors = append $errors "mask.hashKeySecretName has no effect without mask.rules" -}}
{{- end -}}
{{- range $name, $value := omit .root.Values.bucket "url" -}}
{{- if and $value (not $.root.Values.bucket.url) -}}
{{- $errors = append $errors (printf "bucket.%s has no effect without bucket.url" $name) -}}
{{- end -}}
{{- end -}}
{{- $certManager := .root.Values.tls.certManager -}}
{{- if and (not $certManager.enabled) (compact (values $certManager)) -}}
{{- $errors = append $errors "tls.certManager has no effect without tls.certManager.enabled" -}}
{{- else if and $certManager.issuerRef (not $certManager.issuerRef.name) -}}
{{- $errors = append $errors "tls.certManager.issuerRef needs the name of the issuer" -}}
{{- end -}}
{{- if and .root.Values.audit.trustedProxies (not .root.Values.audit.log) -}}
{{- $errors = append $errors "audit.trustedProxies has no effect without audit.log" -}}
{{- end -}}
{{- $errors = concat $errors (include "vt.users.errors" .root | fromJsonArray) -}}
{{- $errors = concat $errors (include "vt.query.errors" .root | fromJsonArray) -}}
{{- $errors = concat $errors (include "vt.federation.errors" .root | fromJsonArray) -}}
{{- with $errors -}}
{{- fail (printf "\n\n  %s\n" (join "\n  " .)) -}}
{{- end -}}
{{- end -}}

{{/* Returns an error if the running storage nodes have another name, and would be replaced by empty ones. Takes the arguments of
vt.check. Another instance of this chart in the same release, under a parent chart, has another chart label. A user who may upgrade may
lack the permission to list StatefulSets, so they are listed only if none has the expected name. */}}
{{- define "vt.renameError" -}}
{{- $component := without .names "vtinsert" "vtselect" | first -}}
{{- $own := dict "app.kubernetes.io/instance" .root.Release.Name "app.kubernetes.io/component" $component -}}
{{- $name := include "vt.component" (dict "root" .root "name" $component) -}}
{{- $isRendered := and .root.Release.IsUpgrade (dig "enabled" true (get .root.Values $component)) -}}
{{- if and $isRendered (not (lookup "apps/v1" "StatefulSet" .root.Release.Namespace $name)) -}}
{{- range (lookup "apps/v1" "StatefulSet" .root.Release.Namespace "").items -}}
{{- $labels := default (dict) .metadata.labels -}}
{{- $isOwn := eq (toJson $own) (toJson (pick $labels "app.kubernetes.io/instance" "app.kubernetes.io/component")) -}}
{{- $isOfChart := regexMatch (printf "^%s-v?[0-9]+[.]" $.root.Chart.Name) (get $labels "helm.sh/chart") -}}
{{- /* If the name was too long, there are no pods, and renaming is the fix. */ -}}
{{- $hasPods := and .spec.replicas (dig "status" "replicas" 0 .) -}}
{{- if and $isOwn $isOfChart $hasPods (ne .metadata.name $name) -}}
{{- printf "%s holds the data of this release, and would be replaced by an empty %s: restore the previous nameOverride and fullnameOverride" .metadata.name $name -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Lists the values that have no effect. "live" is the component's running StatefulSet, if any. */}}
{{- define "vt.notes.idleValues" -}}
{{- $idle := (include "vt.findings" .root | fromYaml).idle -}}
{{- $values := get .root.Values .name -}}
{{- with regexFind (include "vt.upstreamImages" .) (toJson .root.Values) -}}
{{- $idle = append $idle (printf "image.repository %s: %s runs instead" . (include "vt.image" $)) -}}
{{- end -}}
{{- if and $values.persistentVolume.existingClaim (include "vt.volumeClaims" .) -}}
{{- $idle = append $idle (printf "%s.persistentVolume.existingClaim: each pod has its own volume" .name) -}}
{{- end -}}
{{- range dig "spec" "volumeClaimTemplates" (list) .live -}}
{{- if ne (toString .spec.resources.requests.storage) (toString $values.persistentVolume.size) -}}
{{- $idle = append $idle (printf "%s.persistentVolume.size: existing volumes have %s, see docs/operate/kubernetes.md" $.name .spec.resources.requests.storage) -}}
{{- end -}}
{{- $class := default "" .spec.storageClassName -}}
{{- if ne $class ($values.persistentVolume.storageClassName | default "" | trimAll "-") -}}
{{- $idle = append $idle (printf "%s.persistentVolume.storageClassName: existing volumes keep their class (%s)" $.name (default "the default class" $class)) -}}
{{- end -}}
{{- if not $values.persistentVolume.enabled -}}
{{- $idle = append $idle (printf "%s.persistentVolume.enabled: pods keep their existing volumes" $.name) -}}
{{- end -}}
{{- end -}}
{{- with $idle }}

These values have no effect here:
{{- range . }}
  {{ . }}
{{- end }}
{{- end }}
{{- end -}}
