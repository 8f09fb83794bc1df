{{- $args := list "health" "--wait" "--timeout=120" "--round-trip" -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "anabranch.name" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.commandSelector" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec: {{- include "anabranch.commandPod" (dict "root" . "host" (include "anabranch.serviceHost" .) "args" $args) | nindent 2 }}
