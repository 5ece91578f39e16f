{{- if .Values.prometheus.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "anel.metadata" (list . "") | nindent 2 }}
    {{- with .Values.prometheus.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "anel.selector" . | nindent 6 }}
  endpoints:
    - port: http
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ include "anel.tlsSecret" . | quote }}, key: ca.crt}}
        # Prometheus connects to each pod's IP address, which is in no certificate.
        serverName: node.anel.internal
      basicAuth:
        username: {name: {{ include "anel.name" . }}-prometheus, key: username}
        password: {name: {{ include "anel.passwordsSecret" . | quote }}, key: prometheus}
      relabelings:
        # The alerts expect this job.
        - {action: replace, targetLabel: job, replacement: anel}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
---
# The operator reads even the name of a login from a secret.
apiVersion: v1
kind: Secret
metadata:
  {{- include "anel.metadata" (list . "-prometheus") | nindent 2 }}
data:
  username: {{ b64enc "prometheus" }}
{{- end }}
{{- with .Values.prometheus.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "anel.metadata" (list $ "") | nindent 2 }}
    {{- with $.Values.prometheus.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- nindent 2 . }}
{{- end }}
