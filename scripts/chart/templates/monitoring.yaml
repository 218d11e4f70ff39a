{{- $name := include "helix.name" . }}
{{- $labels := merge (fromYaml (include "helix.labels" .)) (.Values.monitoring.labels | default dict) | toJson }}
{{- $job := printf "%s/%s" .Release.Namespace $name }}
{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ quote $name }}
  labels: {{ $labels }}
spec:
  selector:
    matchLabels: {{- include "helix.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      # The rules know nodes by a job that begins with "helix". A pod keeps its name, but not its address.
      relabelings:
        - {targetLabel: job, replacement: helix/{{ $job }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- with .Values.tls.secret }}
      scheme: https
      tlsConfig:
        serverName: {{ include "helix.service" $ }}
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      {{- with .Values.monitoring.secret }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
    - port: backup
      # The age of the backup counts on when its pod is replaced.
      relabelings:
        - {targetLabel: job, replacement: backup/{{ $job }}}
        - {targetLabel: instance, replacement: {{ $name }}-backup}
        - {action: labeldrop, regex: pod}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}-pods
  labels: {{ $labels }}
spec:
  groups:
    - name: helix-pods
      rules:
        # A pod without an address is no target, so the other rules miss it.
        - alert: HelixPodsMissing
          expr: (count(up{job=~"(helix|backup)/{{ $job }}"}) or vector(0)) < {{ add .Values.nodes (empty .Values.backup.url | ternary 0 1) }}
          for: 5m
          labels: {severity: warning, job: helix/{{ $job }}}
          annotations:
            summary: Pods of the cluster or its backup don't run
            description: Run kubectl describe pods -n {{ .Release.Namespace }} to see why.
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote $name }}
  labels: {{ $labels }}
{{- $rules := .Files.Get "alerts.yml" }}
{{- if not (contains "groups:" $rules) }}
  {{- fail "This clone has no symbolic links: copy docs/monitoring/alerts.yml into scripts/chart." }}
{{- end }}
spec: {{- nindent 2 $rules }}
{{- end }}
