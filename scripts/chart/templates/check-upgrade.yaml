{{- /* Refuses changes that would open, split or stall the running cluster. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- $old := dig "spec" "template" "metadata" "annotations" "server.properties" "" . }}
  {{- $new := include "helix.serverProperties" $ }}
  {{- $next := toString $.Release.Revision }}

  {{- range list "helix.users.file" "authorizer.class.name" "ssl.keystore.location" "helix.peer.security=tls" }}
    {{- $line := print "(?m)^" . }}
    {{- /* The number of a revision agrees only once, even with --reuse-values. */}}
    {{- if and (regexMatch $line $old) (not (regexMatch $line $new)) (ne (toString $.Values.lessSecureRevision) $next) }}
      {{- fail (printf "The nodes would lose %s: add --reuse-values or your file of values. If you want less security, set lessSecureRevision=%s." . $next) }}
    {{- end }}
  {{- end }}

  {{- $before := regexFind `helix.peer.security=\w+` $old | trimPrefix "helix.peer.security=" }}
  {{- $after := include "helix.peerSecurity" $ }}
  {{- if and $before (ne $before $after) (ne $after "both") }}
    {{- if ne $before "both" }}
      {{- fail "Restarted nodes could not reach the others: first upgrade with tls.peerSecret and tls.peerSecurity=both." }}
    {{- else if ne .status.currentRevision .status.updateRevision }}
      {{- fail "Not all pods have tls.peerSecurity=both yet: wait for them, or go back with helm rollback." }}
    {{- end }}
  {{- end }}
{{- end }}
