{{- /* Refuses values that don't fit together. */}}
{{- $name := include "helix.name" . }}
{{- $prefix := include "helix.prefix" . }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,47}$" $name) }}
  {{- fail "Choose a release name or fullnameOverride that begins with a letter, has no dot and at most 48 characters: it becomes part of host names." }}
{{- end }}
{{- /* Helm may merge objects of the same name without an error. Aliases share only .Release. */}}
{{- $isTaken := hasKey .Release (print "helix/" $name) }}
{{- $_ := set .Release (print "helix/" $name) true }}
{{- /* In this case, a parent from `helm create` uses the name. Only a cluster can tell that Helix is new. */}}
{{- if and $prefix (not .Values.fullnameOverride) (contains (splitList "/" .Template.BasePath | first) $name) }}
  {{- if and (lookup "v1" "ConfigMap" .Release.Namespace "") (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
    {{- $isTaken = true }}
  {{- end }}
{{- end }}
{{- if $isTaken }}
  {{- fail (printf "Another chart of this release may use the name %s: set %sfullnameOverride. An existing cluster needs its earlier name." $name $prefix) }}
{{- end }}
{{- with .Values }}
  {{- if eq (toString .enabled) "false" }}
    {{- fail (printf "enabled=false works only in a dependency: add `condition: %senabled` to it in Chart.yaml." $prefix) }}
  {{- else if not .image.repository }}
    {{- fail "Set image.repository to where you have pushed the image of Helix." }}
  {{- else if regexMatch "[:@][^/]*$" .image.repository }}
    {{- fail "Move the tag from image.repository to image.tag. A digest follows the tag, as in 0.4.0@sha256:..." }}
  {{- else if eq (int .nodes) 2 }}
    {{- fail "Two nodes survive no more failures than one: set nodes to 1, or to 3 or more." }}
  {{- else if and .logins.secret (not (and .tls.secret .tls.peerSecret)) }}
    {{- fail "logins.secret needs tls.secret and tls.peerSecret, which protect the credentials: set both." }}
  {{- else if and .tls.secret (eq .tls.secret (.tls.peerSecret | default "")) }}
    {{- fail "All holders of a certificate from the authority of tls.secret could act as nodes: give tls.peerSecret one of its own." }}
  {{- else if and .external.enabled (not (or .logins.secret .external.open)) }}
    {{- fail "Clients outside the cluster would need no login: set logins.secret, or agree with external.open=true." }}
  {{- else if and .external.enabled (eq .external.type "LoadBalancer") (not (contains "{node}" .external.host)) }}
    {{- fail "Each load balancer needs a name: set external.host, for example to kafka-{node}.example.com." }}
  {{- else if and .external.tlsSecret (not .tls.secret) }}
    {{- fail "external.tlsSecret needs tls.secret, which turns TLS on: set both." }}
  {{- else if and .tls.alsoPlaintext .logins.secret .logins.acls }}
    {{- fail "ACLs would deny the clients without a login: set logins.acls=false while tls.alsoPlaintext is on." }}
  {{- else if and .monitoring.podMonitor .logins.secret (not .monitoring.secret) }}
    {{- fail "With logins, Prometheus needs one too: set monitoring.secret." }}
  {{- end }}
  {{- range $name, $store := pick . "remoteStore" "backup" }}
    {{- if and $store.url (not $store.secret) }}
      {{- fail (printf "Set %s.secret to a Secret with the store's credentials, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or with HELIX_REMOTE_CREDENTIALS=instance." $name) }}
    {{- end }}
  {{- end }}
  {{- /* Variables override the chart's properties, and would get past its checks. */}}
  {{- $own := list "config" "command.config" "bootstrap" "dev" "image.data.dir" (empty .racksFromZones | ternary "" "rack") }}
  {{- range include "helix.chartProperties" $ | fromYaml | keys }}
    {{- $own = append $own (include "helix.canonical" .) }}
  {{- end }}
  {{- range .extraEnv }}
    {{- $setting := include "helix.canonical" .name }}
    {{- if and (regexMatch "^(HELIX|KAFKA)_" .name) (or (has $setting $own) (regexMatch (include "helix.ofPods" $) $setting)) }}
      {{- fail (printf "%s would override the chart's own settings: remove it from extraEnv." .name) }}
    {{- end }}
  {{- end }}
  {{- $dataVolumes := include "helix.dataVolumes" $ | splitList " " }}
  {{- range .extraVolumeMounts }}
    {{- $top := index (print "/" .mountPath | clean | splitList "/") 1 }}
    {{- if has $top $dataVolumes }}
      {{- fail (printf "A volume at %s could hide records: mount it outside /%s." .mountPath $top) }}
    {{- end }}
  {{- end }}
  {{- range .extraVolumes }}
    {{- if has .name (concat $dataVolumes (list "config" "cluster" "tls" "peer" "logins" "external")) }}
      {{- fail (printf "The chart has a volume named %s: rename yours in extraVolumes." .name) }}
    {{- end }}
  {{- end }}
  {{- range $label, $_ := .podLabels }}
    {{- if regexMatch `^app\.kubernetes\.io/(name|instance|component)$` $label }}
      {{- fail (printf "The chart finds its pods by %s: remove it from podLabels." $label) }}
    {{- end }}
  {{- end }}
{{- end }}
