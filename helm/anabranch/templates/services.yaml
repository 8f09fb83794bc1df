{{- $component := ternary "gateway" "node" (eq .Values.topology "separate") -}}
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
  selector: {{- include "anabranch.componentSelector" (dict "root" . "component" $component) | nindent 4 }}
  ports:
    - {name: api, port: 4567, targetPort: api}
    - {name: tls, port: 4568, targetPort: tls}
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
  {{- /* A node becomes ready only after its peers have reached it. */}}
  publishNotReadyAddresses: true
  selector: {{- include "anabranch.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 4567, targetPort: api}
    - {name: peer, port: 4569, targetPort: peer}
