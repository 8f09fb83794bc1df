{{/* `helm upgrade --reuse-values` omits the values that the installed chart lacked, so templates must tolerate their absence. */}}

{{- define "anabranch.app" -}}
{{ .Values.nameOverride | default "anabranch" }}
{{- end -}}

{{/* The prefix of all object names. With the longest suffix, it fits the 52 characters of a StatefulSet's name. */}}
{{- define "anabranch.name" -}}
{{- $app := include "anabranch.app" . -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $app) (contains $app .Release.Name)) -}}
{{- if gt (len $name) 43 -}}
{{- $name = printf "%s-%s" (trunc 36 $name) (sha256sum $name | trunc 6) -}}
{{- end -}}
{{- $name | replace "." "-" -}}
{{- end -}}

{{/* The StatefulSet whose pods store records. */}}
{{- define "anabranch.storageName" -}}
{{ include "anabranch.name" . }}{{ if eq .Values.topology "separate" }}-storage{{ end }}
{{- end -}}

{{/* The domain of the pods' stable names. */}}
{{- define "anabranch.nodeDomain" -}}
{{ include "anabranch.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "anabranch.serviceHost" -}}
{{ include "anabranch.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* Not empty if the clients' Service has the plaintext port. A load balancer has it only on request. */}}
{{- define "anabranch.publishesPlaintext" -}}
{{- $choice := .Values.service.plaintext -}}
{{- if ternary $choice (ne .Values.service.type "LoadBalancer") (kindIs "bool" $choice) }}true{{ end -}}
{{- end -}}

{{/* The Service that has the gateways' plaintext port. */}}
{{- define "anabranch.plaintextService" -}}
{{ include "anabranch.name" . }}{{ if not (include "anabranch.publishesPlaintext" .) }}-internal{{ end }}
{{- end -}}

{{- define "anabranch.plaintextHost" -}}
{{ include "anabranch.plaintextService" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* Empty for the namespace's default account. */}}
{{- define "anabranch.serviceAccountName" -}}
{{ with .Values.serviceAccount }}{{ if .name }}{{ .name }}{{ else if .create }}{{ include "anabranch.name" $ }}{{ end }}{{ end }}
{{- end -}}

{{- define "anabranch.secretName" -}}
{{ .Values.existingSecret | default (include "anabranch.name" .) }}
{{- end -}}

{{- define "anabranch.tlsSecretName" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "anabranch.name" .)) }}
{{- end -}}

{{/* Not empty under `helm template`, which cannot read the cluster. A cluster returns an object even for an empty list. */}}
{{- define "anabranch.isOffline" -}}
{{ if not (lookup "apps/v1" "StatefulSet" .Release.Namespace "") }}true{{ end }}
{{- end -}}

{{/* The Prometheus job of this release. */}}
{{- define "anabranch.job" -}}
{{ .Release.Namespace }}/{{ include "anabranch.name" . }}
{{- end -}}

{{/* Selects all nodes of the release. */}}
{{- define "anabranch.selector" -}}
app.kubernetes.io/name: {{ include "anabranch.app" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects the pods that run operator commands. No Service selects them. */}}
{{- define "anabranch.commandSelector" -}}
app.kubernetes.io/name: {{ include "anabranch.app" . }}-command
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "anabranch.labels" -}}
{{ include "anabranch.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- with omit (.Values.commonLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" "app.kubernetes.io/managed-by" "helm.sh/chart" }}
{{ toYaml . }}
{{- end }}
{{- end -}}
