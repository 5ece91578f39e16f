{{- /*
Passwords, keys and the authority are created as hooks, and only while they are absent. They are then part of no revision,
so neither an upgrade, a rollback nor a new install changes them.
*/}}
{{- define "anel.createdOnce" -}}
{{ include "anel.metadata" . }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade
  # After the hook that may refuse the change.
  helm.sh/hook-weight: "1"
  helm.sh/resource-policy: keep
{{- end }}

{{- $name := include "anel.name" . }}
{{- $namespace := .Release.Namespace }}

{{- if not (or .Values.passwords.existingSecret (lookup "v1" "Secret" $namespace (print $name "-passwords"))) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "anel.createdOnce" (list . "-passwords") | nindent 2 }}
data:
  admin: {{ randAlphaNum 32 | b64enc }}
  prometheus: {{ randAlphaNum 32 | b64enc }}
{{- end }}

{{- if not (or .Values.encryptionKeys.existingSecret (lookup "v1" "Secret" $namespace (print $name "-keys"))) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "anel.createdOnce" (list . "-keys") | nindent 2 }}
data:
  secrets.keys: {{ print (randBytes 32) "\n" | b64enc }}
{{- end }}

{{- if not .Values.tls.existingSecret }}
{{- $authority := "" }}
{{- with (lookup "v1" "Secret" $namespace (print $name "-authority")).data }}
  {{- $authority = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
  {{- $authority = genCA (print $name " authority") 3650 }}
---
# No pod mounts the authority's key.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "anel.createdOnce" (list . "-authority") | nindent 2 }}
data:
  tls.crt: {{ b64enc $authority.Cert }}
  tls.key: {{ b64enc $authority.Key }}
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
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "anel.metadata" (list . "-tls") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep, anel/terms: {{ quote $terms }}}
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
