{{- $name := include "anabranch.name" . }}
{{- $secretName := include "anabranch.tlsSecretName" . }}
{{- $inNamespace := printf "%s.%s" $name .Release.Namespace }}
{{- $names := list $name $inNamespace (printf "%s.svc" $inNamespace) (include "anabranch.serviceHost" .) }}
{{- /* Nodes accept "anabranch-peer" for any peer address. "localhost" is for `kubectl port-forward`. */}}
{{- $names = concat $names (list "anabranch-peer" "localhost") .Values.tls.extraNames }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $secretName }}
{{- $annotations := dig "metadata" "annotations" dict $old }}
{{- /* Chart 0.1.0 set no resource policy. Its Secret stays in the release until it has one, or Helm would delete it. */}}
{{- $isOwn := and (eq $secretName (printf "%s-tls" $name)) (hasKey $annotations "anabranch/names") (eq (get $annotations "meta.helm.sh/release-name") .Release.Name) }}
{{- $needsPolicy := and $isOwn (not (hasKey $annotations "helm.sh/resource-policy")) }}

{{- with .Values.tls.clientSecret }}
  {{- $data := (lookup "v1" "Secret" $.Release.Namespace .).data }}
  {{- if and $data (not (get $data "ca.crt")) (not $.Values.tls.clientIsPublic) }}
    {{- fail (printf "the Secret %s has no ca.crt: add its certificate's authority, or set tls.clientIsPublic for a public one" .) }}
  {{- end }}
{{- else }}
  {{- if or .Values.tls.clientName .Values.tls.clientIsPublic }}
    {{- fail "tls.clientName and tls.clientIsPublic describe tls.clientSecret: set that too, or neither" }}
  {{- end }}
{{- end }}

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

{{- else if or (not .Values.tls.existingSecret) $needsPolicy }}
{{- if hasKey $annotations "cert-manager.io/certificate-name" }}
{{- fail (printf "cert-manager issued the Secret %s, and the chart cannot renew it: set tls.issuerRef, or delete the Certificate and the Secret" $secretName) }}
{{- end }}
{{- $data := $old.data | default dict }}
{{- if .Values.tls.existingSecret }}
  {{- $names = get $annotations "anabranch/names" | splitList "," }}
{{- else if not (hasKey $data "ca.key") }}
  {{- $authority := genCA (printf "%s authority" $name) 3650 }}
  {{- $data = dict "ca.crt" (b64enc $authority.Cert) "ca.key" (b64enc $authority.Key) }}
{{- end }}
{{- /* New names get a new certificate from the same authority, so running nodes and clients still trust it. */}}
{{- if or (not (hasKey $data "tls.crt")) (ne (get $annotations "anabranch/names") (join "," $names)) }}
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
    helm.sh/resource-policy: keep
{{- if include "anabranch.isOffline" . }}
{{- /* The next rendering has another authority, which must not replace the one that nodes and clients trust. */}}
immutable: true
{{- end }}
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
{{- end }}
