{{/*
The name of the StatefulSet and of the clients' service, and the prefix of all other names.
A release's name may have dots, begin with a digit, or be too long for that.
*/}}
{{- define "anel.name" -}}
{{- $name := .Release.Name -}}
{{- if not (regexMatch "^[a-z]" $name) -}}
  {{- $name = print "anel-" $name -}}
{{- else if not (contains "anel" $name) -}}
  {{- $name = print $name "-anel" -}}
{{- end -}}
{{- if or (gt (len $name) 45) (contains "." $name) -}}
  {{- $name = print ($name | replace "." "-" | trunc 36 | trimAll "-") "-" (sha256sum $name | trunc 8) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "anel.host" -}}
{{ include "anel.name" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "anel.labels" -}}
app.kubernetes.io/name: anel
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end -}}

{{/* The labels of the nodes' pods, which the pods of the hooks lack. */}}
{{- define "anel.selector" -}}
{{ include "anel.labels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/* The name and labels of an object. Takes the root context and the name's suffix. */}}
{{- define "anel.metadata" -}}
{{- $root := first . -}}
name: {{ include "anel.name" $root }}{{ last . }}
namespace: {{ quote $root.Release.Namespace }}
labels:
  {{- include "anel.labels" $root | nindent 2 }}
{{- end -}}

{{- define "anel.ports" -}}
{resp: 6379, cql: 9042, aws: 4566, kafka: 9092, http: 8500, internode: 7000}
{{- end -}}

{{- define "anel.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (print (include "anel.name" .) "-tls") }}
{{- end -}}

{{- define "anel.passwordsSecret" -}}
{{ .Values.passwords.existingSecret | default (print (include "anel.name" .) "-passwords") }}
{{- end -}}

{{- define "anel.keysSecret" -}}
{{ .Values.encryptionKeys.existingSecret | default (print (include "anel.name" .) "-keys") }}
{{- end -}}

{{- define "anel.podSecurity" -}}
{{- $own := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- /* OpenShift assigns both ids from the namespace's range, and admits no others. */ -}}
{{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") -}}
  {{- $own = merge $own (dict "runAsUser" 10001 "fsGroup" 10001) -}}
{{- end -}}
{{- mergeOverwrite $own (.Values.podSecurityContext | default dict) | toJson -}}
{{- end -}}

{{/* What all containers have in common. */}}
{{- define "anel.container" -}}
image: {{ quote .Values.image }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}
