{{/* Refuses what the cluster's present objects show would not work, before anything changes. */}}
{{- define "anel.checks" -}}
{{- $name := include "anel.name" . -}}
{{- $namespace := .Release.Namespace -}}

{{- if and .Release.IsInstall (lookup "v1" "ConfigMap" $namespace (print $name "-founded")) -}}
  {{- $hasVolume := false -}}
  {{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items -}}
    {{- $hasVolume = or $hasVolume (regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name) -}}
  {{- end -}}
  {{- if not $hasVolume -}}
    {{- fail (printf "this release had a ring, and its volume claims are gone. Bring them back, or allow a new, empty ring: kubectl -n %s delete configmap %s-founded" $namespace $name) -}}
  {{- end -}}
{{- end -}}

{{- with lookup "apps/v1" "StatefulSet" $namespace $name | dig "metadata" "annotations" "anel/storage" "" -}}
  {{- if ne . (toJson $.Values.storage) -}}
    {{- fail (printf "the StatefulSet has the storage %s, and Kubernetes cannot change that. Resize the claims, run `kubectl -n %s delete statefulset %s --cascade=orphan`, which leaves the pods running, and upgrade again" . $namespace $name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
