{{/*
A hook Job. Takes `root`, `name`, `pod`, `retries`, its events in `helm` and `argo`, and optionally `seconds`.
`kubectl apply` ignores hooks and cannot change a Job. For it, the name follows the contents, and the Job expires so that
a later apply runs it again.
*/}}
{{- define "anabranch.hookJob" -}}
{{- $isOffline := include "anabranch.isOffline" .root -}}
{{- if hasPrefix "pre-" .helm -}}
  {{- include "anabranch.tolerateMissingObjects" . -}}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "anabranch.name" .root }}-{{ .name }}{{ if $isOffline }}-{{ toJson .pod | sha256sum | trunc 6 }}{{ end }}
  namespace: {{ .root.Release.Namespace | quote }}
  labels:
    {{- include "anabranch.labels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .name }}
  annotations:
    helm.sh/hook: {{ .helm }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- if eq .name "scale-in" }}
    helm.sh/hook-output-log-policy: hook-failed
    {{- end }}
    {{- /* No node is decommissioned for an upgrade that the check then rejects. */}}
    helm.sh/hook-weight: {{ ternary "-1" "0" (eq .name "config-check") | quote }}
    argocd.argoproj.io/hook: {{ .argo }}
spec:
  backoffLimit: {{ .retries }}
  {{- with .seconds }}
  activeDeadlineSeconds: {{ . }}
  {{- end }}
  {{- if $isOffline }}
  ttlSecondsAfterFinished: 120
  {{- end }}
  template: {{- toYaml .pod | nindent 4 }}
{{- end -}}

{{/* Changes `pod` so that it starts before the release's ServiceAccount, Secrets and ConfigMaps exist. */}}
{{- define "anabranch.tolerateMissingObjects" -}}
{{- if (.root.Values.serviceAccount).create -}}
  {{- $_ := unset .pod.spec "serviceAccountName" -}}
{{- end -}}
{{- $container := first .pod.spec.containers -}}
{{- range concat $container.env ($container.envFrom | default list) (.pod.spec.volumes | default list) -}}
  {{- range list (.valueFrom).secretKeyRef (.valueFrom).configMapKeyRef .secretRef .configMapRef .secret .configMap | compact -}}
    {{- $_ := set . "optional" true -}}
  {{- end -}}
{{- end -}}
{{- end -}}
