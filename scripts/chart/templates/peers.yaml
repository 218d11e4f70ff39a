{{- $peers := list }}
{{- range until (int .Values.nodes) }}
  {{- $peers = append $peers (printf "%d@%s-%d.%s:19092" . $.Release.Name . (include "helix.domain" $)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote .Release.Name }}
  labels: {{- include "helix.labels" . | nindent 4 }}
data:
  # Nodes found a cluster only if all of this list are blank, so lost volumes never lead to a second one.
  peers: {{ join "," $peers | quote }}
