{{- if .Values.networkPolicy.enabled }}
{{- $nodes := include "anabranch.selector" . | fromYaml | toJson }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "anabranch.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  podSelector: {matchLabels: {{ $nodes }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 4567}, {port: 4568}, {port: 4569}]
      from:
        - podSelector: {matchLabels: {{ $nodes }}}
    - ports: [{port: 4567}, {port: 4568}]
      {{- with .Values.networkPolicy.from }}
      from:
        - podSelector: {matchLabels: {{ include "anabranch.commandSelector" $ | fromYaml | toJson }}}
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
