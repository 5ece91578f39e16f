apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "anel.metadata" (list . "") | nindent 2 }}
data:
  replicas: {{ int .Values.replicas | quote }}
  anel.toml: |
    {{- include "anel.settings" . | trim | nindent 4 }}
  {{- with include "anel.declaration" . }}
  declaration.json: |
    {{ . }}
  {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "anel.metadata" (list . "-scripts") | nindent 2 }}
data:
  {{- (.Files.Glob "scripts/{prepare_volume,kubernetes_api}.py").AsConfig | nindent 2 }}
