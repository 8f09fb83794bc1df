{{- $name := include "anabranch.name" . }}
{{- $isSeparate := eq .Values.topology "separate" }}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace (ternary $name (printf "%s-storage" $name) $isSeparate) }}
{{- fail (printf "topology cannot change to %q: that would replace the cluster with an empty one. Install a second release instead" .Values.topology) }}
{{- end }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $isOwn := and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (regexMatch (printf `^%s-\d+\.` $.Chart.Name) (get $labels "helm.sh/chart")) }}
{{- if and $isOwn (or (ne .spec.serviceName (printf "%s-nodes" $name)) (ne (get $labels "app.kubernetes.io/name") (include "anabranch.app" $))) }}
{{- fail (printf "nameOverride and fullnameOverride cannot change: that would replace the StatefulSet %s with an empty one. Install a second release instead" .metadata.name) }}
{{- end }}
{{- end }}

{{- range include "anabranch.statefulSets" . | fromJsonArray }}
{{- $_ := set . "root" $ }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" $ | nindent 4 }}
spec:
  replicas: {{ .replicas }}
  serviceName: {{ $name }}-nodes
  {{- /* No node of a new cluster is ready until the others have started. Updates still replace one pod at a time. */}}
  podManagementPolicy: Parallel
  {{- /* `kubectl scale` skips the decommission, so the volume of a removed pod can still hold needed replicas. */}}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "anabranch.componentSelector" . | nindent 6 }}
  template: {{- include "anabranch.nodeTemplate" . | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .values.volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .values.volume.size }}}
---
{{ include "anabranch.disruptionBudget" . }}
{{- end }}
