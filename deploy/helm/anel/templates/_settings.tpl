{{/* The nodes' anel.toml. It does not depend on `replicas`, so that scaling restarts no pod. */}}
{{- define "anel.settings" -}}
{{- $name := include "anel.name" . -}}
{{- range list "advertise" "backup" "cluster_name" "data" "declare" "encryption_keys" "has_served" "initial_ring" "listen" "node_id" "number" "passwords" "place" "processes" "redis_groups" "replaces" "seeds" "tls" "tokens" -}}
  {{- if hasKey $.Values.settings . -}}
    {{- fail (printf "settings.%s cannot be set: the chart decides it, or has a value of its own for it" .) -}}
  {{- end -}}
{{- end -}}

{{- $own := dict "cluster_name" $name "passwords" "required" "encryption_keys" "secrets.keys" -}}
{{- $_ := set $own "seeds" (list (printf "%s-0.%s-nodes:7000" $name $name) (printf "%s-1.%s-nodes:7000" $name $name) (printf "%s-2.%s-nodes:7000" $name $name)) -}}
{{- $_ = set $own "tls" (dict "certificate" "tls.crt" "key" "tls.key" "ca" "ca.crt" "clients" "required") -}}

{{- $resp := dict -}}
{{- if .Values.leasePops }}{{ $_ = set $resp "lease_pops" true }}{{ end -}}
{{- if .Values.clusterDown }}{{ $_ = set $resp "cluster_down" true }}{{ end -}}
{{- if $resp }}{{ $_ = set $own "resp" $resp }}{{ end -}}

{{- with .Values.backup -}}
  {{- if and (hasPrefix "/" .target) (not .claim) -}}
    {{- fail "backup.target is a folder, which needs backup.claim: a volume that all pods share" -}}
  {{- end -}}
  {{- if .target -}}
    {{- $backup := dict "target" .target "interval_s" .intervalSeconds "keep" .keep "keep_daily" .keepDaily "keep_weekly" .keepWeekly -}}
    {{- if hasKey . "checkDays" }}{{ $_ = set $backup "check_days" .checkDays }}{{ end -}}
    {{- if .endpointUrl }}{{ $_ = set $backup "endpoint_url" .endpointUrl }}{{ end -}}
    {{- if .credentialsSecret }}{{ $_ = set $backup "credentials_file" "backup.credentials" }}{{ end -}}
    {{- if .keySecret }}{{ $_ = set $backup "key_file" "backup.key" }}{{ end -}}
    {{- $_ = set $own "backup" $backup -}}
  {{- end -}}
{{- end -}}

{{- if include "anel.declaration" . -}}
  {{- $_ = set $own "declare" (dict "file" "declaration.json") -}}
{{- end -}}

{{- include "anel.toml" (list "" (merge $own .Values.settings)) -}}
{{- end -}}

{{/* The nodes' declaration as JSON; nothing if it is empty or turned off. */}}
{{- define "anel.declaration" -}}
{{- $declaration := omit (.Values.declare | default dict) "enabled" -}}
{{- range $name, $role := $declaration.role -}}
  {{- $isPlain := $role.password -}}
  {{- range $role.access_key }}{{ $isPlain = or $isPlain .secret }}{{ end -}}
  {{- if $isPlain -}}
    {{- fail (printf "declare.role.%s has a secret that a ConfigMap would show: use declareSecrets, with password_file and secret_file" $name) -}}
  {{- end -}}
{{- end -}}
{{- if and $declaration (dig "enabled" true .Values.declare) -}}
  {{- toJson $declaration -}}
{{- end -}}
{{- end -}}

{{/*
A table as lines of TOML with dotted keys. Takes the keys' prefix and the table.
Helm's own toToml would write the 4 of a values file as 4.0, which is no whole number.
*/}}
{{- define "anel.toml" -}}
{{- $prefix := first . -}}
{{- range $key, $value := last . -}}
  {{- $path := print $prefix (ternary $key (toJson $key) (regexMatch "^[A-Za-z0-9_-]+$" $key)) -}}
  {{- if kindIs "map" $value -}}
    {{- include "anel.toml" (list (print $path ".") $value) -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- printf "%s = %s\n" $path (toJson $value) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
