{{- /* A copy of deploy/helm/shared/_values.tpl, by document.py: to be changed there. */}}
{{/* Values that a chart misses, and those that it does not know: a misspelt one ends the installation, and one without effect is named after it.
files/values.json has the known ones and their defaults; document.py makes it. */}}

{{/* Gives values their defaults back that `null` has taken away, as it stands for a key in YAML below which everything is commented out. All
templates share the values, and which is first is for Helm to say: so each begins with this */}}
{{- define "vt.begin" -}}
{{- $about := .Files.Get "files/values.json" | fromJson -}}
{{- include "vt.giveBack" (dict "given" .Values "defaults" $about.defaults "needed" $about.needed) -}}
{{- end -}}

{{- define "vt.giveBack" -}}
{{- range $key, $within := .needed -}}
{{- $default := get $.defaults $key -}}
{{- if kindIs "invalid" (index $.given $key) -}}
{{- $_ := set $.given $key $default -}}
{{- else if $within -}}
{{- include "vt.giveBack" (dict "given" (get $.given $key) "defaults" $default "needed" $within) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* How many letters differ between the words a and b; two that have changed places count once */}}
{{- define "vt.distance" -}}
{{- $a := splitList "" .a -}}
{{- $b := splitList "" .b -}}
{{- $before := list -}}
{{- $row := until (add1 (len $b) | int) -}}
{{- range $i, $x := $a -}}
{{- $next := list (add1 $i) -}}
{{- range $j, $y := $b -}}
{{- $least := min (add1 (index $row (add1 $j))) (add1 (last $next)) (add (index $row $j) (ternary 0 1 (eq $x $y))) -}}
{{- if and $i $j -}}
{{- if and (eq $x (index $b (sub $j 1))) (eq $y (index $a (sub $i 1))) -}}
{{- $least = min $least (add1 (index $before (sub $j 1))) -}}
{{- end -}}
{{- end -}}
{{- $next = append $next $least -}}
{{- end -}}
{{- $before = $row -}}
{{- $row = $next -}}
{{- end -}}
{{- last $row -}}
{{- end -}}

{{/* The one of "known" that "key" is probably meant to be, or nothing: not one without effect, which helps nobody */}}
{{- define "vt.nearest" -}}
{{- $found := "" -}}
{{- $least := 1000 -}}
{{- range $name, $of := .known -}}
{{- $distance := include "vt.distance" (dict "a" (lower $.key) "b" (lower $name)) | int -}}
{{- $begins := hasPrefix (trunc (max 5 (div (mul 3 (len $.key)) 4) | int) $.key) $name -}}
{{- $isIdle := or (hasKey $of "idle") (not (dig "enabled" "idle" true $of)) -}}
{{- if and (lt $distance $least) (not $isIdle) (or $begins (le (mul 3 $distance) (len $.key))) -}}
{{- $found = $name -}}
{{- $least = $distance -}}
{{- end -}}
{{- end -}}
{{- $found -}}
{{- end -}}

{{/* Adds to the lists of "found" (wrong, idle, unknown) what there is to say of the values "given" at a "path" */}}
{{- define "vt.lookOver" -}}
{{- range $key, $value := .given -}}
{{- $path := printf "%s%s" $.path $key -}}
{{- $known := get $.known $key -}}
{{- if and (not (hasKey $.known $key)) (eq $.path "global.") -}}
{{- /* Of the parent chart, or of its other parts: so it is no error, however near */ -}}
{{- with include "vt.nearest" (dict "key" $key "known" $.known) -}}
{{- $_ := set $.found "idle" (append $.found.idle (printf "%s: did you mean global.%s?" $path .)) -}}
{{- end -}}
{{- else if not (hasKey $.known $key) -}}
{{- $near := include "vt.nearest" (dict "key" $key "known" $.known) -}}
{{- $places := ternary (list (printf "%s%s" $.path $near)) (get $.places $key) (ne $near "") -}}
{{- $groups := get $.groups $key -}}
{{- if and $near $groups }}{{ $places = $groups }}{{ end -}}
{{- /* Whoever sets something within a guard wants it: another key there is never without effect. */ -}}
{{- if and $value (not $places) }}{{ $places = get $.places $.path }}{{ end -}}
{{- if $places -}}
{{- $_ := set $.found "wrong" (append $.found.wrong (printf "%s is no value of this chart: did you mean %s?" $path (join " or " $places))) -}}
{{- else -}}
{{- /* Somebody may only have put it there to refer to it, as YAML can: so it is no error. */ -}}
{{- $hint := ternary (printf ": did you mean %s?" (join " or " $groups)) "" (not (empty $groups)) -}}
{{- $_ := set $.found "idle" (append $.found.idle (printf "%s%s" $path $hint)) -}}
{{- end -}}
{{- else if hasKey $known "idle" -}}
{{- if and $value (ne (toJson $value) (toJson $known.idle)) -}}
{{- $_ := set $.found "idle" (append $.found.idle $path) -}}
{{- end -}}
{{- else if and $known (kindIs "map" $value) -}}
{{- include "vt.lookOver" (dict "given" $value "known" $known "path" (printf "%s." $path) "places" $.places "groups" $.groups "found" $.found) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* What is found in all values, as YAML */}}
{{- define "vt.found" -}}
{{- $about := .Files.Get "files/values.json" | fromJson -}}
{{- $found := dict "wrong" list "idle" list -}}
{{- include "vt.lookOver" (dict "given" .Values "known" $about.known "places" $about.places "groups" $about.groups "path" "" "found" $found) -}}
{{- range $name := list "server" "vtinsert" "vtselect" "vtstorage" -}}
{{- with get $.Values $name -}}
{{- $own := include "vt.listener" (dict "root" $ "name" $name) -}}
{{- range $place, $listener := .http -}}
{{- if ne (toJson $listener) $own -}}
{{- $_ := set $found "idle" (append $found.idle (printf "%s.http[%d] (%v): a program has one listener" $name $place $listener.name)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toYaml $found -}}
{{- end -}}

{{/* Ends the installation with all that is wrong: "wrong" has what the chart has found, to which misspelt values are added, and those that guard
access in VictoriaTraces' charts and otherwise here. "names" are the components */}}
{{- define "vt.check" -}}
{{- $wrong := concat .wrong (include "vt.found" .root | fromYaml).wrong -}}
{{- range $name := .names -}}
{{- range (get $.root.Values $name).http -}}
{{- if or .tls .mtls .tlsCertFile .tlsAutocertHosts .mtlsCAFile -}}
{{- $wrong = append $wrong (printf "%s.http sets up TLS: here tls.secretName does, for all nodes" $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $name := .names -}}
{{- $ingress := default (dict) (get $.root.Values $name).ingress -}}
{{- range $place, $host := ternary $ingress.hosts (list) (eq true $ingress.enabled) -}}
{{- /* Beside name and path, further keys do no harm: values files for several charts may have them. */ -}}
{{- $others := keys (omit $host "name" "path" "port" "pathType") | sortAlpha -}}
{{- if or (not (hasKey $host "name")) (and $others (not (hasKey $host "path"))) -}}
{{- $found := ternary "no name" (join ", " $others) (empty $others) -}}
{{- $wrong = append $wrong (printf "%s.ingress.hosts[%d] has %s: a host has name, path (one or a list) and port" $name $place $found) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $name := without .names "vtinsert" "vtselect" -}}
{{- $statefulSet := include "vt.component" (dict "root" $.root "name" $name) -}}
{{- /* Kubernetes adds eleven letters for a label of the pods, and makes none where that is too long. */ -}}
{{- if and (dig "enabled" true (get $.root.Values $name)) (gt (len $statefulSet) 52) -}}
{{- $wrong = append $wrong (printf "%s is too long for the name of a StatefulSet, which may have 52 letters: set fullnameOverride to one of at most %d" $statefulSet (sub 51 (len $name))) -}}
{{- end -}}
{{- end -}}
{{- with include "vt.renamed" . -}}
{{- $wrong = append $wrong . -}}
{{- end -}}
{{- if (.root.Values.vmauth).enabled -}}
{{- $wrong = append $wrong "vmauth.enabled puts a proxy with users in front, which does not exist here: auth.secretName has users for all nodes" -}}
{{- end -}}
{{- if and .root.Values.mask.hashKeySecretName (not .root.Values.mask.rules) -}}
{{- $wrong = append $wrong "mask.hashKeySecretName masks nothing without mask.rules" -}}
{{- end -}}
{{- range $name, $value := omit .root.Values.bucket "url" -}}
{{- if and $value (not $.root.Values.bucket.url) -}}
{{- $wrong = append $wrong (printf "bucket.%s has no effect without bucket.url" $name) -}}
{{- end -}}
{{- end -}}
{{- if and .root.Values.audit.trustedProxies (not .root.Values.audit.log) -}}
{{- $wrong = append $wrong "audit.trustedProxies has no effect without audit.log" -}}
{{- end -}}
{{- $wrong = concat $wrong (include "vt.users.wrong" .root | fromJsonArray) -}}
{{- with $wrong -}}
{{- fail (printf "\n\n  %s\n" (join "\n  " .)) -}}
{{- end -}}
{{- end -}}

{{/* Says that nodes with spans run under another name, and would give way to empty ones. Takes what vt.check does. Another instance of this chart
in one release, as parent charts have, is of another chart by its labels. Not everybody who may upgrade may list StatefulSets: so they are listed
only where there is none of this name */}}
{{- define "vt.renamed" -}}
{{- $component := without .names "vtinsert" "vtselect" | first -}}
{{- $own := dict "app.kubernetes.io/instance" .root.Release.Name "app.kubernetes.io/component" $component -}}
{{- $name := include "vt.component" (dict "root" .root "name" $component) -}}
{{- $isMade := and .root.Release.IsUpgrade (dig "enabled" true (get .root.Values $component)) -}}
{{- if and $isMade (not (lookup "apps/v1" "StatefulSet" .root.Release.Namespace $name)) -}}
{{- range (lookup "apps/v1" "StatefulSet" .root.Release.Namespace "").items -}}
{{- $labels := default (dict) .metadata.labels -}}
{{- $isOwn := eq (toJson $own) (toJson (pick $labels "app.kubernetes.io/instance" "app.kubernetes.io/component")) -}}
{{- $isOfChart := regexMatch (printf "^%s-[0-9]+[.]" $.root.Chart.Name) (get $labels "helm.sh/chart") -}}
{{- /* Where the name was too long, there are no pods, and another name is the way out. */ -}}
{{- $hasPods := and .spec.replicas (dig "status" "replicas" 0 .) -}}
{{- if and $isOwn $isOfChart $hasPods (ne .metadata.name $name) -}}
{{- printf "%s has the spans of this release, and would give way to an empty %s: leave nameOverride and fullnameOverride as they were" .metadata.name $name -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Names the values that have no effect. "live": the running StatefulSet of the component, if there is one */}}
{{- define "vt.idle" -}}
{{- $idle := (include "vt.found" .root | fromYaml).idle -}}
{{- $values := get .root.Values .name -}}
{{- with regexFind (include "vt.theirImages" .) (toJson .root.Values) -}}
{{- $idle = append $idle (printf "image.repository %s: %s runs instead" . (include "vt.image" $)) -}}
{{- end -}}
{{- if and $values.persistentVolume.existingClaim (include "vt.volumeClaims" .) -}}
{{- $idle = append $idle (printf "%s.persistentVolume.existingClaim: each pod has a volume of its own" .name) -}}
{{- end -}}
{{- range dig "spec" "volumeClaimTemplates" (list) .live -}}
{{- if ne (toString .spec.resources.requests.storage) (toString $values.persistentVolume.size) -}}
{{- $idle = append $idle (printf "%s.persistentVolume.size: volumes have %s, see docs/operate/kubernetes.md" $.name .spec.resources.requests.storage) -}}
{{- end -}}
{{- $class := default "" .spec.storageClassName -}}
{{- if ne $class ($values.persistentVolume.storageClassName | default "" | trimAll "-") -}}
{{- $idle = append $idle (printf "%s.persistentVolume.storageClassName: volumes stay what they are (%s)" $.name (default "the default class" $class)) -}}
{{- end -}}
{{- if not $values.persistentVolume.enabled -}}
{{- $idle = append $idle (printf "%s.persistentVolume.enabled: pods keep the volumes that they have" $.name) -}}
{{- end -}}
{{- end -}}
{{- with $idle }}

These values have no effect here:
{{- range . }}
  {{ . }}
{{- end }}
{{- end }}
{{- end -}}
