{{/* What all pods have in common. */}}

{{/* A dependency has the same default: with another one, existing releases would leave their volumes. */}}
{{- define "helix.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* What --set needs before the values of this chart: nothing, or "ALIAS." in a dependency. */}}
{{- define "helix.prefix" -}}
{{ range dir .Template.BasePath | splitList "/charts/" | rest }}{{ . }}.{{ end }}
{{- end }}

{{/* Whether the chart keeps the cluster's id. Values reused from an earlier chart lack the key. */}}
{{- define "helix.keepsId" -}}
{{ if and (ne (toString .Values.keepClusterId) "false") (not (hasKey (.Values.config | default dict) "cluster-id")) }}true{{ end }}
{{- end }}

{{- define "helix.domain" -}}
{{ include "helix.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "helix.service" -}}
{{ include "helix.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "helix.labels" -}}
app.kubernetes.io/name: helix
app.kubernetes.io/instance: {{ quote (include "helix.name" .) }}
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
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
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
