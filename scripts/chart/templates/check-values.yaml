{{- /* Refuses values that don't fit together. */}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,47}$" .Release.Name) }}
  {{- fail "Choose a release name that begins with a letter, has no dot and at most 48 characters: it becomes part of host names." }}
{{- end }}
{{- with .Values }}
  {{- if not .image.repository }}
    {{- fail "Set image.repository to where you have pushed the image of Helix." }}
  {{- else if regexMatch "[:@][^/]*$" .image.repository }}
    {{- fail "Move the tag from image.repository to image.tag. A digest follows the tag, as in 0.2.0@sha256:..." }}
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
  {{- else if and .monitoring.podMonitor .logins.secret (not .monitoring.secret) }}
    {{- fail "With logins, Prometheus needs one too: set monitoring.secret." }}
  {{- end }}
  {{- range $name, $store := pick . "remoteStore" "backup" }}
    {{- if and $store.url (not $store.secret) }}
      {{- fail (printf "Set %s.secret to a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or with HELIX_REMOTE_CREDENTIALS=instance." $name) }}
    {{- end }}
  {{- end }}
  {{- range $label, $_ := .podLabels }}
    {{- if regexMatch `^app\.kubernetes\.io/(name|instance|component)$` $label }}
      {{- fail (printf "The chart finds its pods by %s: remove it from podLabels." $label) }}
    {{- end }}
  {{- end }}
{{- end }}
