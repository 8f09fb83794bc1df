{{- if not .Values.existingSecret }}
{{- $name := include "anabranch.secretName" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
  annotations:
    {{- /* The volumes outlive the release, and their encrypted records need the master key. */}}
    helm.sh/resource-policy: keep
{{- /* A renderer without `lookup` generates new values each time. They must not replace the master key. */}}
immutable: true
data:
  {{- with lookup "v1" "Secret" .Release.Namespace $name }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  access-key: {{ b64enc "admin" }}
  secret-key: {{ randAlphaNum 40 | b64enc }}
  cluster-secret: {{ randAlphaNum 64 | b64enc }}
  master-keys: {{ printf "anabranch-keys 1\nkey %s enabled %s alias/aws/kinesis\n" uuidv4 (randBytes 32) | b64enc }}
  {{- end }}
{{- end }}
