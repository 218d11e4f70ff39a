{{- $name := include "helix.name" . -}}
# Where clients connect first. The nodes then tell them their own addresses.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  labels: {{- include "helix.labels" . | nindent 4 }}
spec:
  selector: {{- include "helix.nodeLabels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    {{- if .Values.registry.enabled }}
    - {name: registry, port: 8081}
    {{- end }}
---
# Gives each node a name.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "helix.labels" . | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- include "helix.nodeLabels" . | nindent 4 }}
  # Nodes look for each other before they are ready.
  publishNotReadyAddresses: true
  ports:
    - {name: kafka, port: 9092}
    - {name: peers, port: 19092}
    - {name: http, port: 9644}
{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- range until (int .Values.nodes) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ . }}-external
  labels: {{- include "helix.labels" $ | nindent 4 }}
  annotations: {{ toJson $external.annotations | replace "{node}" (toString .) }}
spec:
  type: {{ $external.type }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ . }}
  # A node may lead some partitions while it catches up with others.
  publishNotReadyAddresses: true
  ports:
    - name: kafka
      port: {{ $external.port }}
      targetPort: 9094
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort . }}
      {{- end }}
{{- end }}
{{- end }}
