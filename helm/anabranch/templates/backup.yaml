{{- if .Values.backup.enabled }}
{{- $backup := .Values.backup }}
{{- $s3 := $backup.s3 }}
{{- if eq (empty $s3.location) (empty $backup.existingClaim) }}
{{- fail "backup.enabled needs one destination: set either backup.s3.location or backup.existingClaim" }}
{{- end }}
{{- if and $s3.location (eq (empty $s3.existingSecret) (not $s3.instanceCredentials)) }}
{{- fail "backup.s3.location needs one source of keys: set either backup.s3.existingSecret or backup.s3.instanceCredentials" }}
{{- end }}

{{- $args := list "backup" "create" ($s3.location | default "/backup/anabranch") }}
{{- if $backup.keep }}
{{- $args = append $args (printf "--keep=%d" (int $backup.keep)) }}
{{- end }}
{{- with $backup.keepFor }}
{{- $args = append $args (printf "--keep-for=%s" .) }}
{{- end }}
{{- if $backup.referToTier }}
{{- $args = append $args "--refer-to-tier" }}
{{- end }}
{{- if and $s3.location $s3.instanceCredentials }}
{{- $args = append $args "--s3-instance-credentials" }}
{{- end }}
{{- /* A backup carries every record. TLS needs the Service's name in the certificate, and its authority in ca.crt. */}}
{{- $usesTls := and (not .Values.tls.existingSecret) (not .Values.tls.clientSecret) (ne .Values.tls.peerMode "disabled") }}
{{- $endpoint := ternary (printf "https://%s:4568" (include "anabranch.serviceHost" .)) "" $usesTls }}
{{- $patch := include "anabranch.backupPatch" (dict "root" . "usesTls" $usesTls) }}
{{- $command := dict "root" . "args" $args "endpoint" $endpoint "resources" $backup.resources "patch" $patch -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "anabranch.name" . }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  timeZone: Etc/UTC
  {{- /* With a continuous backup, this is only the template of single Jobs, such as a restore. */}}
  suspend: {{ or $backup.suspend (not (empty $backup.every)) }}
  concurrencyPolicy: Forbid
  jobTemplate:
    {{- with .Values.commonLabels }}
    metadata: {labels: {{ toJson . }}}
    {{- end }}
    spec:
      backoffLimit: 2
      {{- /* A Job that never ends would prevent all later ones. */}}
      activeDeadlineSeconds: {{ int $backup.timeoutSeconds }}
      template: {{- include "anabranch.commandPod" $command | nindent 8 }}

{{- if $backup.every }}
{{- /* A pod that exits while the nodes start is restarted up to five minutes late. */}}
{{- $_ := set $command "args" (concat $args (list "--wait" (printf "--every=%s" $backup.every))) }}
{{- $pod := include "anabranch.commandPod" $command | fromYaml }}
{{- $selector := set (include "anabranch.commandSelector" . | fromYaml) "app.kubernetes.io/component" "backup" }}
{{- include "anabranch.merge" (list $pod (dict "metadata" (dict "labels" $selector) "spec" (dict "restartPolicy" "Always"))) }}
{{- /* By default, the pod of a lost machine is replaced only after five minutes. */}}
{{- range list "not-ready" "unreachable" }}
{{- $toleration := dict "key" (print "node.kubernetes.io/" .) "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 10 }}
{{- $_ := set $pod.spec "tolerations" (append ($pod.spec.tolerations | default list) $toleration) }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "anabranch.name" . }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  replicas: {{ ternary 0 1 $backup.suspend }}
  {{- /* A location accepts only one series. */}}
  strategy: {type: Recreate}
  selector: {matchLabels: {{ toJson $selector }}}
  template: {{- toYaml $pod | nindent 4 }}
{{- end }}
{{- end }}

{{- define "anabranch.backupPatch" -}}
{{- $backup := .root.Values.backup -}}
{{- $s3 := $backup.s3 -}}
spec:
  {{- with $backup.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  containers:
    - name: anabranch
      {{- if or .usesTls $s3.endpoint $s3.region $s3.existingSecret $backup.extraEnv }}
      env:
        {{- if .usesTls }}
        - name: ANABRANCH_CA_FILE
          value: /etc/anabranch/tls/ca.crt
        {{- end }}
        {{- with $s3.endpoint }}
        - name: ANABRANCH_S3_ENDPOINT
          value: {{ quote . }}
        {{- end }}
        {{- with $s3.region }}
        - name: ANABRANCH_S3_REGION
          value: {{ quote . }}
        {{- end }}
        {{- with $s3.existingSecret }}
        - name: ANABRANCH_S3_ACCESS_KEY_ID
          valueFrom: {secretKeyRef: {name: {{ quote . }}, key: access-key}}
        - name: ANABRANCH_S3_SECRET_ACCESS_KEY
          valueFrom: {secretKeyRef: {name: {{ quote . }}, key: secret-key}}
        - name: ANABRANCH_S3_SESSION_TOKEN
          valueFrom: {secretKeyRef: {name: {{ quote . }}, key: session-token, optional: true}}
        {{- end }}
        {{- with $backup.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  {{- if or .usesTls $backup.existingClaim }}
      volumeMounts:
        {{- if .usesTls }}
        - {name: tls, mountPath: /etc/anabranch/tls, readOnly: true}
        {{- end }}
        {{- if $backup.existingClaim }}
        - {name: backup, mountPath: /backup}
        {{- end }}
  volumes:
    {{- if .usesTls }}
    - name: tls
      secret:
        secretName: {{ include "anabranch.tlsSecretName" .root | quote }}
        items:
          - {key: ca.crt, path: ca.crt}
    {{- end }}
    {{- with $backup.existingClaim }}
    - name: backup
      persistentVolumeClaim: {claimName: {{ quote . }}}
    {{- end }}
  {{- end }}
{{- end }}
