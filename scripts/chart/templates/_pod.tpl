{{/* What the nodes and the backup have in common. */}}

{{- define "helix.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "helix.service" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "helix.labels" -}}
app.kubernetes.io/name: helix
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "helix.nodeLabels" -}}
{{ include "helix.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "helix.pod" -}}
automountServiceAccountToken: {{ not (empty .Values.serviceAccountName) }}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- with .Values.userId }}
  runAsUser: {{ int . }}
  runAsGroup: {{ int . }}
  fsGroup: {{ int . }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{ toYaml (pick .Values "serviceAccountName" "nodeSelector" "tolerations") }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "helix.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Each pod has its files in its annotations. A mistake in a ConfigMap would reach the old pods too. */}}
{{- define "helix.configVolume" -}}
- name: config
  downwardAPI:
    items:
      {{- range $file, $_ := . }}
      - {path: {{ $file }}, fieldRef: {fieldPath: "metadata.annotations['{{ $file }}']"}}
      {{- end }}
{{- end }}

{{/* With these, commands in a pod act as the administrator. */}}
{{- define "helix.clientVariables" -}}
- {name: HELIX_COMMAND_CONFIG, value: /etc/helix/config/client.properties}
{{- with .Values.logins.secret }}
- name: HELIX_PASSWORD
  valueFrom:
    secretKeyRef: {name: {{ quote . }}, key: password}
{{- end }}
{{- end }}
