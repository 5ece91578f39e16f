{{- $ports := include "anel.ports" . | fromYaml -}}
# What clients connect to: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "anel.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "anel.selector" . | nindent 4 }}
  ports:
    {{- range $door, $port := omit $ports "internode" }}
    - {name: {{ $door }}, port: {{ $port }}}
    {{- end }}
---
# How nodes find each other, also those that are not ready yet.
apiVersion: v1
kind: Service
metadata:
  {{- include "anel.metadata" (list . "-nodes") | nindent 2 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "anel.selector" . | nindent 4 }}
  ports:
    - {name: internode, port: {{ $ports.internode }}}
    - {name: http, port: {{ $ports.http }}}
{{- range until (int .Values.replicas) }}
---
# CQL's drivers know nodes only by IP address, so each pod has one that outlives it.
apiVersion: v1
kind: Service
metadata:
  {{- include "anel.metadata" (list $ (print "-" .)) | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "anel.name" $ }}-{{ . }}
  ports:
    - {name: cql, port: {{ $ports.cql }}}
{{- end }}
