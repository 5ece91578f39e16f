{{- /* A secret that exists is read back, so that neither an upgrade nor a new install changes it. */}}
{{- $name := include "anel.name" . }}
{{- $namespace := .Release.Namespace }}

{{- if not .Values.passwords.existingSecret }}
{{- $kept := (lookup "v1" "Secret" $namespace (print $name "-passwords")).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "anel.metadata" (list . "-passwords") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  admin: {{ $kept.admin | default (randAlphaNum 32 | b64enc) }}
  prometheus: {{ $kept.prometheus | default (randAlphaNum 32 | b64enc) }}
{{- end }}

{{- if not .Values.encryptionKeys.existingSecret }}
{{- $kept := (lookup "v1" "Secret" $namespace (print $name "-keys")).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "anel.metadata" (list . "-keys") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  secrets.keys: {{ get $kept "secrets.keys" | default (print (randBytes 32) "\n" | b64enc) }}
{{- end }}

{{- if not .Values.tls.existingSecret }}
{{- $authority := "" }}
{{- with (lookup "v1" "Secret" $namespace (print $name "-authority")).data }}
  {{- $authority = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
  {{- $authority = genCA (print $name " authority") 3650 }}
{{- end }}

{{- $service := list $name (print $name "." $namespace) (include "anel.host" .) (print (include "anel.host" .) "." .Values.clusterDomain) }}
{{- $pods := printf "*.%s-nodes.%s.svc" $name $namespace }}
{{- $names := concat (list "node.anel.internal" "localhost" $pods (print $pods "." .Values.clusterDomain)) $service .Values.tls.extraNames }}

{{- /* The certificate lasts two years. It is issued anew for other names, and by the first upgrade of each year. */}}
{{- $terms := list $names $authority.Cert (now | date "2006") | toJson | sha256sum }}
{{- $kept := lookup "v1" "Secret" $namespace (print $name "-tls") }}
{{- $data := $kept.data }}
{{- if ne $terms (dig "metadata" "annotations" "anel/terms" "" $kept) }}
  {{- $issued := genSignedCert $name nil $names 730 $authority }}
  {{- $data = dict "tls.crt" (b64enc $issued.Cert) "tls.key" (b64enc $issued.Key) "ca.crt" (b64enc $authority.Cert) }}
{{- end }}
---
# No pod mounts the authority's key.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "anel.metadata" (list . "-authority") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  tls.crt: {{ b64enc $authority.Cert }}
  tls.key: {{ b64enc $authority.Key }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "anel.metadata" (list . "-tls") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep, anel/terms: {{ quote $terms }}}
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
