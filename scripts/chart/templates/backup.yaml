{{- if .Values.backup.url }}
{{- $labels := print (include "helix.labels" .) "\napp.kubernetes.io/component: backup" }}
{{- $files := dict "client.properties" (include "helix.clientProperties" .) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "helix.name" . }}-backup
  labels: {{- nindent 4 $labels }}
spec:
  replicas: 1
  # A store has one writer.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- nindent 6 $labels }}
  template:
    metadata:
      labels: {{- nindent 8 $labels }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations: {{- merge dict $files (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "helix.pod" . | nindent 6 }}
      containers:
        - name: backup
          {{- include "helix.container" . | nindent 10 }}
          {{- $run := list "backup" "run" .Values.backup.url "--metrics-listen=0.0.0.0:9645" }}
          args: {{ concat $run (.Values.backup.args | default list) | toJson }}
          env:
            - {name: HELIX_BOOTSTRAP, value: "{{ include "helix.service" . }}:9092"}
            {{- include "helix.clientVariables" . | nindent 12 }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.backup.secret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: backup, containerPort: 9645}
          resources: {{ toJson .Values.backup.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/helix/config}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /etc/helix/tls}
            {{- end }}
      volumes:
        {{- include "helix.configVolume" $files | nindent 8 }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- with .Values.tls.secret }}
        - {name: tls, secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
{{- end }}
