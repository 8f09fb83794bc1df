{{- $name := include "anabranch.name" . }}
{{- $set := include "anabranch.storageName" . }}
{{- $keep := int .Values.replicas }}
{{- $timeout := int .Values.scaleInTimeoutSeconds }}
{{- $args := list "node" "scale-in" $set (printf "--keep=%d" $keep) (printf "--timeout=%d" $timeout) }}
{{- $domain := include "anabranch.nodeDomain" . }}
{{- $usesTls := include "anabranch.commandsUseTls" . | empty | not }}
{{- $urls := list }}
{{- range until $keep }}
{{- $urls = append $urls (printf (ternary "https://%s-%d.%s:4568" "http://%s-%d.%s:4567" $usesTls) $set . $domain) }}
{{- end }}
{{- $endpoints := slice $urls 0 (min 3 $keep) }}
{{- if $usesTls }}
{{- /* The certificate names no pod, so the command expects the first host's name at all of them. */}}
{{- $endpoints = prepend $endpoints (printf "https://%s:4568" (include "anabranch.serviceHost" .)) }}
{{- else }}
{{- $endpoints = append $endpoints (printf "http://%s:4567" (include "anabranch.plaintextHost" .)) }}
{{- end }}
{{- $command := dict "root" . "args" $args "endpoint" (join "," $endpoints) }}
{{- $job := dict "root" . "seconds" (add $timeout 300) }}
{{- $count := dict "name" "ANABRANCH_POD_COUNT" "valueFrom" (dict "configMapKeyRef" (dict "name" (printf "%s-scale-in" $name) "key" "replicas")) }}

{{- /* The hook gets its inputs as variables, because an older image would reject the options. */}}
{{- $pods := dict "name" "ANABRANCH_POD_URLS" "value" (join "," $urls) }}

{{- $templates := list }}
{{- range include "anabranch.statefulSets" . | fromJsonArray }}
{{- $template := include "anabranch.nodeTemplate" (set . "root" $) | fromYaml | toJson }}
{{- $templates = append $templates (printf "%s=%s" .name (sha256sum $template | trunc 16)) }}
{{- end }}

{{- /* `kubectl apply` runs a Job of its own, which needs the cluster and has retries for one that is still starting. */}}
{{- $isOffline := include "anabranch.isOffline" . | empty | not }}
{{- $isGuarded := and $isOffline .Values.scaleInGuard }}
{{- if $isGuarded }}
{{- /*
The guard cannot see how an expired Job ended, so this one retries until it succeeds. Each attempt reads the count of the
latest apply, so it never removes a pod that is wanted again. The annotation gives each count its own Job.
*/}}
{{- $spec := dict "restartPolicy" "OnFailure" "containers" (list (dict "name" "anabranch" "env" (list $count $pods))) }}
{{- $patch := dict "metadata" (dict "annotations" (dict "anabranch/replicas" (toString $keep))) "spec" $spec }}
{{- $args := list "node" "scale-in" $set "--keep=$(ANABRANCH_POD_COUNT)" (last $args) }}
{{- $pod := include "anabranch.commandPod" (merge (dict "args" $args "patch" (toYaml $patch)) $command) | fromYaml }}
{{- $text := include "anabranch.hookJob" (dict "root" . "name" "scale-in" "pod" $pod "retries" 2147483647 "helm" "pre-upgrade" "argo" "Skip") }}
---
{{ $text }}
{{- include "anabranch.guard" (dict "root" . "job" (fromYaml $text).metadata.name) }}
{{- else if $isOffline }}
{{- $patch := dict "spec" (dict "containers" (list (dict "name" "anabranch" "env" (list $pods)))) }}
{{- $pod := include "anabranch.commandPod" (set $command "patch" (toYaml $patch)) | fromYaml }}
---
{{ include "anabranch.hookJob" (merge (dict "name" "scale-in" "pod" $pod "retries" 3 "helm" "pre-upgrade" "argo" "Skip") $job) }}
{{- end }}

{{- /*
The hook of Helm and Argo CD. Helm deletes the Job of the same name first, which ends an earlier scale-in.

A rollback runs it as it was rendered, so it reads the installed release from the ConfigMap. If no node responds, it uses
DNS and that count, which includes unscheduled pods. The final dot keeps the resolver from trying its search domains.
*/}}
{{- $env := list (dict "name" "ANABRANCH_POD_DOMAIN" "value" (printf "%s." (trimSuffix "." $domain))) $count $pods }}
{{- if ne (toString .Values.configCheck) "false" }}
{{- $installed := dict "configMapKeyRef" (dict "name" (printf "%s-scale-in" $name) "key" "templates") }}
{{- $env = append $env (dict "name" "ANABRANCH_POD_TEMPLATES" "value" (join "," $templates)) }}
{{- $env = append $env (dict "name" "ANABRANCH_INSTALLED_TEMPLATES" "valueFrom" $installed) }}
{{- end }}
{{- $events := ternary "pre-rollback" "pre-upgrade,pre-rollback" $isOffline }}
{{- $patch := dict "spec" (dict "containers" (list (dict "name" "anabranch" "env" $env))) }}
{{- if $usesTls }}
{{- include "anabranch.merge" (list $patch (include "anabranch.installedCertificate" . | fromYaml)) }}
{{- end }}
{{- $pod := include "anabranch.commandPod" (set $command "patch" (toYaml $patch)) | fromYaml }}
---
{{ include "anabranch.hookJob" (merge (dict "name" (ternary "scale-check" "scale-in" $isOffline) "pod" $pod "retries" 0 "helm" $events "argo" "PreSync") $job) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-scale-in
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "anabranch.labels" . | nindent 4 }}
    {{- /* An apply that selects the Job must also update its count. */}}
    {{- if $isGuarded }}
    app.kubernetes.io/component: scale-in
    {{- end }}
data:
  replicas: {{ quote $keep }}
  templates: {{ join "," $templates | quote }}
  {{- if .Values.tls.clientSecret }}
  client-secret: {{ quote .Values.tls.clientSecret }}
  server-name: {{ include "anabranch.serverName" . | quote }}
  {{- end }}

{{- /* The pods still serve the certificate of the installed release, which may have another name and authority. */}}
{{- define "anabranch.installedCertificate" -}}
{{- $map := printf "%s-scale-in" (include "anabranch.name" .) -}}
{{- $secret := lookup "v1" "ConfigMap" .Release.Namespace $map | dig "data" "client-secret" (include "anabranch.tlsSecretName" .) -}}
spec:
  containers:
    - name: anabranch
      env:
        - name: ANABRANCH_TLS_SERVER_NAME
          valueFrom: {configMapKeyRef: {name: {{ $map }}, key: server-name}}
        - {name: SSL_CERT_FILE, value: /etc/anabranch/installed/ca.crt}
        - {name: SSL_CERT_DIR, value: /etc/ssl/certs}
      volumeMounts:
        - {name: installed, mountPath: /etc/anabranch/installed, readOnly: true}
  volumes:
    - name: installed
      secret: {secretName: {{ quote $secret }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
