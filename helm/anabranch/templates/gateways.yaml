{{- if eq .Values.topology "separate" }}
{{- $name := printf "%s-gateway" (include "anabranch.name" .) }}
{{- $gateway := dict "root" . "component" "gateway" "name" $name "values" .Values.gateway }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  {{- if not .Values.gateway.maxReplicas }}
  replicas: {{ .Values.gateway.replicas }}
  {{- end }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {{- include "anabranch.componentSelector" $gateway | nindent 6 }}
  template: {{- include "anabranch.nodeTemplate" $gateway | nindent 4 }}
---
{{ include "anabranch.disruptionBudget" $gateway }}
{{- if .Values.gateway.maxReplicas }}
{{- if lt (int .Values.gateway.maxReplicas) (int .Values.gateway.replicas) }}
{{- fail (printf "gateway.maxReplicas (%v) must be 0, or at least gateway.replicas (%v)" .Values.gateway.maxReplicas .Values.gateway.replicas) }}
{{- end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $name }}}
  minReplicas: {{ .Values.gateway.replicas }}
  maxReplicas: {{ .Values.gateway.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .Values.gateway.targetCPUPercent }}}
{{- end }}
{{- end }}
