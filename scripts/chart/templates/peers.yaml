{{- $name := include "helix.name" . }}
{{- $peers := list }}
{{- range until (int .Values.nodes) }}
  {{- $peers = append $peers (printf "%d@%s-%d.%s:19092" . $name . (include "helix.domain" $)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  labels: {{- include "helix.labels" . | nindent 4 }}
  # It stays with the volumes, so that check-data.yaml can check a later installation too.
  annotations: {helm.sh/resource-policy: keep}
data:
  prefix: {{ include "helix.prefix" . | quote }}
  settings: {{ include "helix.newSettings" . | quote }}
  # Nodes found a cluster only if all of this list are blank, and none knows a cluster's id.
  peers: {{ join "," $peers | quote }}
