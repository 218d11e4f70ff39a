{{- /* Refuses changes that would open, split or stall the running cluster. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "helix.name" .) }}
  {{- $old := dig "spec" "template" "metadata" "annotations" "server.properties" "" . }}
  {{- $new := include "helix.serverProperties" $ }}
  {{- $next := toString $.Release.Revision }}

  {{- $lost := list }}
  {{- range list "helix.users.file" "authorizer.class.name" "ssl.keystore.location" "helix.peer.security=tls" }}
    {{- $line := print "(?m)^" . (contains "=" . | ternary "" `=\S`) }}
    {{- if and (regexMatch $line $old) (not (regexMatch $line $new)) }}{{ $lost = append $lost . }}{{ end }}
  {{- end }}
  {{- $settings := include "helix.newSettings" $ | splitList " " }}
  {{- range (first .spec.template.spec.containers).env }}
    {{- if and (regexMatch `^(HELIX|KAFKA)_.*(USERS_FILE|AUTHORIZER_CLASS|SSL_)` .name) (or .value .valueFrom) }}
      {{- if not (has .name $settings) }}{{ $lost = append $lost .name }}{{ end }}
    {{- end }}
  {{- end }}
  {{- if and (contains "\nssl.keystore.location" $old) (contains "also.accept" $new) (not (contains "also.accept" $old)) }}
    {{- $lost = append $lost "the need for TLS and logins" }}
  {{- end }}
  {{- /* The number of a revision agrees only once, even with --reuse-values. */}}
  {{- if and $lost (ne (toString $.Values.lessSecureRevision) $next) }}
    {{- fail (printf "The nodes would lose %s: add --reuse-values or your file of values. If you want less security, set %slessSecureRevision=%s." (join ", " $lost) (include "helix.prefix" $) $next) }}
  {{- end }}

  {{- $before := regexFind `helix.peer.security=\w+` $old | trimPrefix "helix.peer.security=" | default "plain" }}
  {{- $after := regexFind `helix.peer.security=\w+` $new | trimPrefix "helix.peer.security=" | default "plain" }}
  {{- if and $old (ne $before $after) (ne $after "both") }}
    {{- if ne $before "both" }}
      {{- fail "Restarted nodes could not reach the others: first upgrade with tls.peerSecret and tls.peerSecurity=both." }}
    {{- else if ne .status.currentRevision .status.updateRevision }}
      {{- fail "Not all pods have tls.peerSecurity=both yet: wait for them, or go back with helm rollback." }}
    {{- end }}
  {{- end }}
{{- end }}
