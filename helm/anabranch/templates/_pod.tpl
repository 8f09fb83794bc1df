{{/* The settings that all pods share. */}}
{{- define "anabranch.podDefaults" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not .Values.openshift }}
{{- $security = merge $security (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) }}
{{- end }}
{{- include "anabranch.merge" (list $security .Values.podSecurityContext) }}
securityContext: {{- toYaml $security | nindent 2 }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The settings that all containers share. */}}
{{- define "anabranch.containerDefaults" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- /* Helm reads the numbers of a values file as floats. */ -}}
image: {{ printf "%s:%v" .Values.image.repository (ternary (int64 $tag) $tag (kindIs "float64" $tag)) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- include "anabranch.merge" (list $security .Values.securityContext) }}
securityContext: {{- toYaml $security | nindent 2 }}
{{- end -}}

{{- define "anabranch.commandsUseTls" -}}
{{- if or .Values.config.require_tls .Values.tls.clientSecret }}true{{ end -}}
{{- end -}}

{{/* The Secret of the certificate on port 4568, and a name that the certificate has. */}}
{{- define "anabranch.clientSecretName" -}}
{{- .Values.tls.clientSecret | default (include "anabranch.tlsSecretName" .) -}}
{{- end -}}

{{- define "anabranch.serverName" -}}
{{- .Values.tls.clientName | default (include "anabranch.serviceHost" .) -}}
{{- end -}}

{{/* The variables with which operator commands sign their requests. */}}
{{- define "anabranch.operatorEnv" -}}
- name: AWS_ACCESS_KEY_ID
  valueFrom: {secretKeyRef: {name: {{ include "anabranch.secretName" . | quote }}, key: access-key}}
- name: AWS_SECRET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ include "anabranch.secretName" . | quote }}, key: secret-key}}
{{- if and (include "anabranch.commandsUseTls" .) (not .Values.tls.clientIsPublic) }}
- name: ANABRANCH_CA_FILE
  value: /etc/anabranch/authority/ca.crt
{{- end }}
{{- if .Values.tls.clientSecret }}
- name: ANABRANCH_TLS_SERVER_NAME
  value: {{ include "anabranch.serverName" . | quote }}
{{- end }}
{{- with .Values.config.region }}
- name: AWS_REGION
  value: {{ quote . }}
{{- end }}
{{- end -}}

{{/* Commands verify the nodes with this volume. A hook can run before its Secret exists. */}}
{{- define "anabranch.authorityVolume" -}}
- name: authority
  secret: {secretName: {{ include "anabranch.clientSecretName" . | quote }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
{{- end -}}

{{/* Takes the root and the pod's selector, which no value overrides. */}}
{{- define "anabranch.podLabels" -}}
{{- $values := (first .).Values -}}
{{ merge (last . | fromYaml) ($values.podLabels | default dict) ($values.commonLabels | default dict) | toYaml }}
{{- end -}}

{{/* The template of a pod that runs one command. Takes `root`, `args`, and optionally `endpoint`, `resources` and a YAML `patch`. */}}
{{- define "anabranch.commandPod" -}}
{{- $pod := include "anabranch.commandBase" . | fromYaml -}}
{{- include "anabranch.merge" (list $pod (.patch | default "" | fromYaml)) -}}
{{- $pod = include "anabranch.withPodTemplate" (list .root (toYaml $pod)) | fromYaml -}}
{{- /* In `podTemplate`, these settings can only be meant for a server. */ -}}
{{- $container := omit (first $pod.spec.containers) "ports" "lifecycle" "startupProbe" "readinessProbe" "livenessProbe" -}}
{{- $_ := set $pod.spec "containers" (list (set $container "args" .args)) -}}
{{- toYaml $pod -}}
{{- end -}}

{{- define "anabranch.commandBase" -}}
metadata:
  labels: {{- include "anabranch.podLabels" (list .root (include "anabranch.commandSelector" .root)) | nindent 4 }}
spec:
  {{- include "anabranch.podDefaults" .root | nindent 2 }}
  {{- with include "anabranch.serviceAccountName" .root }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  {{- with (.root.Values.affinity).nodeAffinity }}
  affinity: {nodeAffinity: {{ toJson . }}}
  {{- end }}
  restartPolicy: Never
  containers:
    - name: anabranch
      {{- include "anabranch.containerDefaults" .root | nindent 6 }}
      env:
        - name: ANABRANCH_ENDPOINT
          {{- if include "anabranch.commandsUseTls" .root }}
          value: {{ .endpoint | default (printf "https://%s:4568" (include "anabranch.serviceHost" .root)) }}
          {{- else }}
          value: {{ .endpoint | default (printf "http://%s:4567" (include "anabranch.plaintextHost" .root)) }}
          {{- end }}
        {{- include "anabranch.operatorEnv" .root | nindent 8 }}
      resources: {{ .resources | default (fromYaml "{requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 128Mi}}") | toJson }}
  {{- if include "anabranch.commandsUseTls" .root }}
      volumeMounts:
        - {name: authority, mountPath: /etc/anabranch/authority, readOnly: true}
  volumes: {{- include "anabranch.authorityVolume" .root | nindent 4 }}
  {{- end }}
{{- end -}}

{{/* Takes the root and the text of a pod template, and merges `storeAuthorityConfigMap` and `podTemplate` into it. */}}
{{- define "anabranch.withPodTemplate" -}}
{{- $values := (first .).Values -}}
{{- if or $values.podTemplate $values.storeAuthorityConfigMap -}}
  {{- range (($values.podTemplate).spec).containers -}}
    {{- if ne .name "anabranch" -}}
      {{- fail (printf "podTemplate cannot add the container %q, because Jobs would never end: add it to initContainers, with restartPolicy: Always" .name) -}}
    {{- end -}}
  {{- end -}}
  {{- $pod := last . | fromYaml -}}
  {{- with $values.storeAuthorityConfigMap -}}
    {{- include "anabranch.merge" (list $pod (include "anabranch.storeAuthorityPatch" . | fromYaml)) -}}
  {{- end -}}
  {{- include "anabranch.merge" (list $pod $values.podTemplate) -}}
  {{- toYaml $pod -}}
{{- else -}}
  {{- last . -}}
{{- end -}}
{{- end -}}

{{/* Takes the name of the ConfigMap. */}}
{{- define "anabranch.storeAuthorityPatch" -}}
spec:
  containers:
    - name: anabranch
      env:
        - {name: SSL_CERT_DIR, value: "/etc/ssl/certs:/etc/anabranch/store-ca"}
      volumeMounts:
        - {name: store-ca, mountPath: /etc/anabranch/store-ca, readOnly: true}
  volumes:
    - name: store-ca
      configMap: {name: {{ quote . }}, optional: true}
{{- end -}}

{{/*
Takes two maps, and merges the second into the first. Null removes a key. Lists merge by their items' `mountPath` or
`name`, and other lists are replaced. Helm's own functions replace every list, so they cannot change one container.
*/}}
{{- define "anabranch.merge" -}}
{{- $target := first . -}}
{{- range $key, $new := last . | default dict | deepCopy -}}
  {{- $old := get $target $key -}}
  {{- if kindIs "invalid" $new -}}
    {{- $_ := unset $target $key -}}
  {{- else if and (kindIs "map" $old) (kindIs "map" $new) -}}
    {{- include "anabranch.merge" (list $old $new) -}}
  {{- else if and (kindIs "slice" $old) (kindIs "map" (first $old)) (hasKey (first $old) "name") -}}
    {{- $items := dict -}}
    {{- range $old -}}
      {{- $_ := set $items (.mountPath | default .name) . -}}
    {{- end -}}
    {{- range $item := $new -}}
      {{- with get $items (.mountPath | default .name | toString) -}}
        {{- /* A variable has only one source. */ -}}
        {{- $_ := unset (unset . "value") "valueFrom" -}}
        {{- include "anabranch.merge" (list . $item) -}}
      {{- else -}}
        {{- $old = append $old $item -}}
      {{- end -}}
    {{- end -}}
    {{- $_ := set $target $key $old -}}
  {{- else -}}
    {{- $_ := set $target $key $new -}}
  {{- end -}}
{{- end -}}
{{- end -}}
