{{- /* Refuses changes that the running cluster would not survive. */}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}

{{- with lookup "apps/v1" "StatefulSet" $namespace $name }}
  {{- $drains := list }}
  {{- range untilStep (int $.Values.nodes) (int .spec.replicas) 1 }}
    {{- /* A drained node ends, and each further start fails with these words. */}}
    {{- $words := printf "node %d has left the cluster" . }}
    {{- $hasLeft := false }}
    {{- range lookup "v1" "Pod" $namespace (printf "%s-%d" $name .) | dig "status" "containerStatuses" list }}
      {{- $end := dig "state" "terminated" "message" (dig "lastState" "terminated" "message" "" .) . }}
      {{- $hasLeft = or $hasLeft (and (not .ready) (contains $words $end)) }}
    {{- end }}
    {{- if not $hasLeft }}
      {{- $drains = prepend $drains (printf "kubectl exec -n %s %s-0 -- helix-server node drain %d" $namespace $name .) }}
    {{- end }}
  {{- end }}
  {{- if $drains }}
    {{- fail (cat
      (printf "The cluster has %d nodes. To shrink it to %d, first run:\n\n  %s\n\nThen" (int .spec.replicas) (int $.Values.nodes) (join "\n  " $drains))
      "repeat this command once those pods show CrashLoopBackOff. If a drained pod can't start at all, first run:"
      (printf "kubectl scale -n %s statefulset %s --replicas=%d" $namespace $name (int $.Values.nodes))) }}
  {{- end }}
{{- end }}

{{- with lookup "v1" "ConfigMap" $namespace $name }}
  {{- $opposite := get (dict "plain" "tls" "tls" "plain") (include "helix.peerSecurity" $) }}
  {{- if and $opposite (contains (print "helix.peer.security=" $opposite) (dig "data" "server.properties" "" .)) }}
    {{- fail "Restarted nodes could not reach the others: first upgrade with tls.peerSecret and tls.peerSecurity=both." }}
  {{- end }}
{{- end }}
