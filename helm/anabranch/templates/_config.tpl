{{/* The configuration file of all nodes. With `withoutSecrets` in the root, it names no file of a Secret. */}}
{{- define "anabranch.config" -}}
{{- $domain := include "anabranch.nodeDomain" . -}}
{{- $nodes := list -}}
{{- if eq .Values.topology "separate" -}}
  {{- range until 3 -}}
    {{- $nodes = append $nodes (printf "%s-metadata-%d.%s:4569" (include "anabranch.name" $) . $domain) -}}
  {{- end -}}
{{- end -}}
{{- /* Further pods join through these, so scaling changes no configuration and restarts no pod. */ -}}
{{- range until (min 3 .Values.replicas | int) -}}
  {{- $nodes = append $nodes (printf "%s-%d.%s:4569" (include "anabranch.storageName" $) . $domain) -}}
{{- end -}}

{{- $anywhere := ternary "[::]" "0.0.0.0" (.Values.ipv6 | default false) -}}
{{- $tls := dict "certificate" "/etc/anabranch/tls/tls.crt" "key" "/etc/anabranch/tls/tls.key" -}}
{{- $cluster := dict "nodes" $nodes "peer_listen" (print $anywhere ":4569") "secret_file" "/etc/anabranch/secrets/cluster-secret" -}}
{{- /* A scale-in keeps the volumes, and a later scale-out starts new nodes on them. */ -}}
{{- $_ := set $cluster "rejoin_when_removed" true -}}
{{- if ne .Values.tls.peerMode "disabled" -}}
  {{- $_ := set $cluster "tls" (merge (dict "authority" "/etc/anabranch/tls/ca.crt" "mode" .Values.tls.peerMode) $tls) -}}
{{- end -}}
{{- $config := dict "data_dir" "/var/lib/anabranch/data" "listen" (print $anywhere ":4567") "tls_listen" (print $anywhere ":4568") -}}
{{- if .Values.tls.clientSecret -}}
  {{- $tls = dict "certificate" "/etc/anabranch/client-tls/tls.crt" "key" "/etc/anabranch/client-tls/tls.key" -}}
{{- end -}}
{{- $_ := set $config "tls" $tls -}}
{{- $_ := set $config "cluster" $cluster -}}
{{- $_ := set $config "encryption" (dict "key_file" "/etc/anabranch/secrets/master-keys") -}}
{{- if .Values.usersSecret -}}
  {{- $_ := set $config "users_file" "/etc/anabranch/users/users.toml" -}}
{{- end -}}
{{- if and (eq (toString (.Values.config.tier).location) "") (not (contains "TIER_LOCATION" (toJson .Values))) -}}
  {{- fail "config.tier.location is empty: set it to s3://BUCKET/PREFIX" -}}
{{- end -}}
{{- if .withoutSecrets -}}
  {{- $config = set (omit $config "tls" "encryption" "users_file") "cluster" (omit $cluster "tls" "secret_file") -}}
{{- end -}}
{{- include "anabranch.toml" (dict "prefix" "" "table" (mergeOverwrite $config (deepCopy .Values.config))) -}}
{{- end -}}

{{/* The seconds in a number, or in a duration as the node reads it. Takes a list of the value's name and the value. */}}
{{- define "anabranch.seconds" -}}
{{- if not (kindIs "string" (last .)) -}}
  {{- last . | int64 -}}
{{- else -}}
  {{- $text := regexReplaceAll `^[0-9]+$` (regexReplaceAll `[\s\pZ]` (last . | lower) "") "${0}s" -}}
  {{- $units := dict "nanos|nsec|ns" 1e-9 "usec|us|µs" 1e-6 "millis|msec|ms" 1e-3 "s|secs?|seconds?" 1 "m|mins?|minutes?" 60 "h|hrs?|hours?" 3600 "d|days?" 86400 "w|wks?|weeks?" 604800 "months?" 2630016 "y|yrs?|years?" 31557600 -}}
  {{- /* The node rejects a capital M, which could mean months. */ -}}
  {{- if or (contains "M" (last .)) (not (regexMatch (printf `^([0-9]+(\.[0-9]+)?(%s))+$` (keys $units | join "|")) $text)) -}}
    {{- fail (printf "%s is %q: use seconds, or a duration such as 90s or 2m" (first .) (last .)) -}}
  {{- end -}}
  {{- $sum := 0 -}}
  {{- range $part := regexFindAll `[0-9.]+[^0-9]+` $text -1 -}}
    {{- range $names, $seconds := $units -}}
      {{- if regexMatch (printf `[0-9](%s)$` $names) $part -}}
        {{- $sum = regexFind `[0-9.]+` $part | mulf $seconds | addf $sum -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- ceil $sum | int64 -}}
{{- end -}}
{{- end -}}

{{/* Writes `table` as dotted TOML keys. Helm's toToml would turn the integers of a values file into floats. */}}
{{- define "anabranch.toml" -}}
{{- range $key, $value := .table -}}
  {{- if kindIs "map" $value -}}
    {{- include "anabranch.toml" (dict "prefix" (printf "%s%s." $.prefix $key) "table" $value) -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- printf "%s%s = %s\n" $.prefix $key (toJson $value) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
