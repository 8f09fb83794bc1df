{{- $name := include "anabranch.name" . }}
{{- $secretName := include "anabranch.tlsSecretName" . }}
{{- $inNamespace := printf "%s.%s" $name .Release.Namespace }}
{{- $names := list $name $inNamespace (printf "%s.svc" $inNamespace) (include "anabranch.serviceHost" .) }}
{{- /* Nodes accept "anabranch-peer" for any peer address. "localhost" is for `kubectl port-forward`. */}}
{{- $names = concat $names (list "anabranch-peer" "localhost") .Values.tls.extraNames }}

{{- if and .Values.tls.existingSecret .Values.tls.issuerRef }}
{{- fail "tls.existingSecret and tls.issuerRef exclude each other: set only one" }}

{{- else if .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  secretName: {{ $secretName }}
  issuerRef: {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  dnsNames: {{ toJson $names }}
  usages: [digital signature, key encipherment, server auth, client auth]

{{- else if not .Values.tls.existingSecret }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $secretName }}
{{- $data := $old.data | default dict }}
{{- if not (hasKey $data "ca.key") }}
  {{- $authority := genCA (printf "%s authority" $name) 3650 }}
  {{- $data = dict "ca.crt" (b64enc $authority.Cert) "ca.key" (b64enc $authority.Key) }}
{{- end }}
{{- /* New names get a new certificate from the same authority, so running nodes and clients still trust it. */}}
{{- if or (not (hasKey $data "tls.crt")) (ne (dig "metadata" "annotations" "anabranch/names" "" $old) (join "," $names)) }}
  {{- $certificate := genSignedCert $name nil $names 3650 (buildCustomCert (get $data "ca.crt") (get $data "ca.key")) }}
  {{- $data = merge (dict "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key)) $data }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secretName }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
  annotations:
    anabranch/names: {{ join "," $names | quote }}
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
{{- end }}
