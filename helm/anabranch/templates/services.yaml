{{- $component := ternary "gateway" "node" (eq .Values.topology "separate") -}}
{{- $selector := include "anabranch.componentSelector" (dict "root" . "component" $component) -}}
{{- $hasPlaintext := include "anabranch.publishesPlaintext" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anabranch.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- range $key, $value := pick .Values.service "loadBalancerSourceRanges" "externalTrafficPolicy" "loadBalancerClass" }}
  {{- if $value }}
  {{- dict $key $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  selector: {{- $selector | nindent 4 }}
  ports:
    {{- if $hasPlaintext }}
    - {name: api, port: 4567, targetPort: api{{ with (.Values.service.appProtocols).api }}, appProtocol: {{ quote . }}{{ end }}}
    {{- end }}
    - {name: tls, port: 4568, targetPort: tls{{ with (.Values.service.appProtocols).tls }}, appProtocol: {{ quote . }}{{ end }}}
{{- if not $hasPlaintext }}
{{- /* The chart's commands need a gateway, and cannot verify every certificate that tls.existingSecret may hold. */}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anabranch.plaintextService" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: api, port: 4567, targetPort: api}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anabranch.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "anabranch.labels" . | nindent 4 }}
    app.kubernetes.io/component: discovery
spec:
  clusterIP: None
  {{- /* A node becomes ready only after its peers have reached it. Hooks and Prometheus need one that is cut off. */}}
  publishNotReadyAddresses: true
  selector: {{- include "anabranch.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 4567, targetPort: api}
    - {name: tls, port: 4568, targetPort: tls}
    - {name: peer, port: 4569, targetPort: peer}
