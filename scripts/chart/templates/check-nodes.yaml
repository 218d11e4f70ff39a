{{- /* Refuses to leave out nodes that may still have replicas. */}}
{{- $name := include "helix.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $nodes := int .Values.nodes }}

{{- with lookup "apps/v1" "StatefulSet" $namespace $name }}
  {{- $drains := list }}
  {{- range untilStep $nodes (int .spec.replicas) 1 }}
    {{- $pod := lookup "v1" "Pod" $namespace (printf "%s-%d" $name .) }}
    {{- /* Unlike a value, an annotation ends with its pod, and so can't stand for a later node. */}}
    {{- $hasLeft := eq (dig "metadata" "annotations" "drained" "" $pod) "true" }}
    {{- /* A drained node ends, and each further start fails with these words. */}}
    {{- $words := printf "node %d has left the cluster" . }}
    {{- range dig "status" "containerStatuses" list $pod }}
      {{- $end := dig "state" "terminated" "message" (dig "lastState" "terminated" "message" "" .) . }}
      {{- $hasLeft = and (not .ready) (or $hasLeft (contains $words $end)) }}
    {{- end }}
    {{- if not $hasLeft }}
      {{- $drains = prepend $drains (printf "  kubectl exec -n %s %s-0 -- helix-server node drain %d" $namespace $name .) }}
    {{- end }}
  {{- end }}
  {{- if $drains }}
    {{- fail (join "\n" (list
      (printf "The cluster has %d nodes. To keep them, add --reuse-values or your file of values." (int .spec.replicas))
      (printf "To shrink it to %d, give no topic more replicas than that, and run:\n" $nodes)
      (join "\n" $drains)
      "\nThen repeat this command. Helm sees a drain once its pod has restarted, which can take a minute."
      (printf "If a drained pod can't start at all: kubectl annotate -n %s pod NAME drained=true" $namespace))) }}
  {{- end }}
{{- else }}
  {{- range include "helix.dataVolumes" $ | splitList " " }}
    {{- with lookup "v1" "PersistentVolumeClaim" $namespace (printf "%s-%s-%d" . $name $nodes) }}
      {{- fail (printf "The volume %s is of a larger cluster: raise nodes, or delete it if its node was drained." .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}
