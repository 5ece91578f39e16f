{{- $name := include "anel.name" . -}}
{{- $founder := list
  (dict "apiGroups" (list "") "resources" (list "configmaps") "verbs" (list "create"))
  (dict "apiGroups" (list "") "resources" (list "configmaps") "verbs" (list "get") "resourceNames" (list (print $name "-founded")))
-}}
{{- $hooks := list
  (dict "apiGroups" (list "apps") "resources" (list "statefulsets") "verbs" (list "get" "patch") "resourceNames" (list $name))
  (dict "apiGroups" (list "") "resources" (list "pods") "verbs" (list "list" "delete"))
  (dict "apiGroups" (list "") "resources" (list "pods/eviction") "verbs" (list "create"))
-}}
{{- range $suffix, $rules := dict "" $founder "-hook" $hooks }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "anel.metadata" (list $ $suffix) | nindent 2 }}
  {{- if and (not $suffix) $.Values.serviceAccountAnnotations }}
  annotations: {{ toJson $.Values.serviceAccountAnnotations }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "anel.metadata" (list $ $suffix) | nindent 2 }}
rules:
  {{- toYaml $rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "anel.metadata" (list $ $suffix) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}{{ $suffix }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}{{ $suffix }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
