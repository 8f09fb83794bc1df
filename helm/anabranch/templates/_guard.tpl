{{- /*
`kubectl apply` would lower `replicas` while the scale-in Job is only starting, so the API server rejects the change until
the Job has done its work. Helm and Argo CD wait for a hook instead.

Neither policy is enough alone. A Job may date from before a scale-out, and a hung or cut-off pod is as unready as a
decommissioned one.

Both read pods. Once the last policy that reads Jobs is deleted, Kubernetes 1.34 never updates its cache of Jobs again.
*/}}
{{- define "anabranch.guard.job" -}}
params.status.phase == 'Succeeded'
{{- end }}

{{- /*
The first apply has no Job yet, and fails on the previous rendering's count. No pod may be missing. A decommissioned node
turns unready while it runs, unlike one that is unscheduled, starting or crashing. Only the kubelet sets ContainersReady,
so a lost Kubernetes node does not pass either.
*/}}
{{- define "anabranch.guard.pod" -}}
object.spec.replicas >= {{ int .Values.replicas }}
&& oldObject.status.replicas >= oldObject.spec.replicas
&& (int(params.metadata.labels['apps.kubernetes.io/pod-index']) < object.spec.replicas
  || int(params.metadata.labels['apps.kubernetes.io/pod-index']) >= oldObject.spec.replicas
  || !has(params.metadata.deletionTimestamp)
  && params.status.?containerStatuses.orValue([]).exists(s, s.name == 'anabranch' && !s.ready && has(s.state.running)
    && params.status.conditions.exists(c, c.type == 'ContainersReady' && c.status == 'False'
      && timestamp(c.lastTransitionTime) > timestamp(s.state.running.startedAt))))
{{- end }}

{{/* The policies and their bindings. Takes `root`, and the name of the scale-in Job in `job`. */}}
{{- define "anabranch.guard" -}}
{{- $root := .root }}
{{- $component := ternary "storage" "node" (eq $root.Values.topology "separate") }}
{{- $nodes := include "anabranch.componentSelector" (dict "root" $root "component" $component) }}
{{- range $policy, $selector := dict "pod" $nodes "job" (printf "batch.kubernetes.io/job-name: %s" .job) }}
{{- $name := printf "%s-scale-in-%s.%s" (include "anabranch.name" $root) $policy $root.Release.Namespace }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "anabranch.labels" $root | nindent 4 }}
  annotations: {argocd.argoproj.io/hook: Skip}
spec:
  paramKind: {apiVersion: v1, kind: Pod}
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ $root.Release.Namespace | quote }}}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets]
        resourceNames: [{{ include "anabranch.storageName" $root }}]
  matchConditions:
    - {name: removes-pods, expression: object.spec.replicas < oldObject.spec.replicas}
  validations:
    - expression: |- {{- include (printf "anabranch.guard.%s" $policy) $root | nindent 8 }}
      message: "this would remove a pod that is not decommissioned yet: apply again when the scale-in Job has succeeded"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "anabranch.labels" $root | nindent 4 }}
  annotations: {argocd.argoproj.io/hook: Skip}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  {{- /* The policy must hold for each of these objects. Without any, Deny would reject every update. */}}
  paramRef:
    namespace: {{ $root.Release.Namespace | quote }}
    selector:
      matchLabels: {{- $selector | nindent 8 }}
    parameterNotFoundAction: Allow
{{- end }}
{{- end }}
