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

{{- with lookup "apps/v1" "StatefulSet" $namespace $name -}}
  {{- $claim := (first .spec.volumeClaimTemplates).spec -}}
  {{- $class := $claim.storageClassName | default "" -}}
  {{- if or (ne $claim.resources.requests.storage $.Values.storage.size) (ne $class $.Values.storage.className) -}}
    {{- fail (printf "the StatefulSet has storage.size=%s and storage.className=%q, and Kubernetes cannot change them. Resize the claims, run `kubectl -n %s delete statefulset %s --cascade=orphan`, which leaves the pods running, and upgrade again" $claim.resources.requests.storage $class $namespace $name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
