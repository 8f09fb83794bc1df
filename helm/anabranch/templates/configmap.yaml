apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "anabranch.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
data:
  node.toml: |
    {{- include "anabranch.config" . | trim | nindent 4 }}
