{{- $name := include "anel.name" . -}}
{{- range $script, $events := dict "before_change" "pre-upgrade,pre-rollback" "after_change" "post-install,post-upgrade,post-rollback" }}
---
# Both hooks have one name, so that each ends any hook that outlived its helm command.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "anel.metadata" (list $ "-hook") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # An exit code of 2 is a refusal. After any other failure, such as a drained machine, the hook runs again.
  backoffLimit: 3
  podFailurePolicy:
    rules: [{action: FailJob, onExitCodes: {operator: In, values: [2]}}]
  activeDeadlineSeconds: 86400
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "anel.labels" $ | nindent 8 }}
        app.kubernetes.io/component: hook
      {{- with $.Values.hookAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      enableServiceLinks: false
      serviceAccountName: {{ $name }}-hook
      securityContext:
        {{- include "anel.podSecurity" $ | nindent 8 }}
      {{- range $key, $value := pick $.Values "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      containers:
        - name: hook
          {{- include "anel.container" $ | nindent 10 }}
          # The hook brings its scripts along, because before a change a ConfigMap would have the former chart's.
          command: [sh, -ec]
          args:
            - |
              echo "$SCRIPT" | base64 -d >/tmp/{{ $script }}.py
              echo "$API_SCRIPT" | base64 -d >/tmp/kubernetes_api.py
              exec python -u /tmp/{{ $script }}.py {{ $name }}
          env:
            - {name: SCRIPT, value: {{ $.Files.Get (printf "scripts/%s.py" $script) | b64enc }}}
            - {name: API_SCRIPT, value: {{ $.Files.Get "scripts/kubernetes_api.py" | b64enc }}}
            - {name: ANEL_TLS_CA, value: /release/ca.crt}
            {{- if eq $script "before_change" }}
            - {name: ANEL_USER, value: admin}
            - {name: ANEL_PASSWORD_FILE, value: /release/admin}
            - {name: NEW_REPLICAS, value: {{ int $.Values.replicas | quote }}}
            - {name: NEW_SETTINGS, value: {{ include "anel.settings" $ | b64enc }}}
            - {name: NEW_VARIABLES, value: "{{ range $.Values.extraEnv }}{{ .name }} {{ end }}"}
            {{- end }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: release, mountPath: /release}
            - {name: tmp, mountPath: /tmp}
            # The image's working directory, which only the image's own user may enter.
            - {name: tmp, mountPath: /var/lib/anel}
      volumes:
        - name: tmp
          emptyDir: {}
        # Before a change, these are still the former release's. A secret that the change will create is missing.
        - name: release
          projected:
            sources:
              - configMap: {name: {{ $name }}}
              - secret: {name: {{ include "anel.tlsSecret" $ | quote }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
              - secret: {name: {{ include "anel.passwordsSecret" $ | quote }}, optional: true, items: [{key: admin, path: admin}]}
{{- end }}
