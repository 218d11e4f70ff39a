{{- $name := include "helix.name" . }}
{{- $scheme := empty .Values.tls.secret | ternary "http" "https" }}
{{- $health := printf "curl -fsSk --noproxy '*' %s://127.0.0.1:9644/health" $scheme }}
{{- $secrets := dict "tls" .Values.tls.secret "peer" .Values.tls.peerSecret "logins" .Values.logins.secret }}
{{- if .Values.external.enabled }}{{ $_ := set $secrets "external" .Values.external.tlsSecret }}{{ end }}
{{- $files := dict "server.properties" (include "helix.serverProperties" .) "client.properties" (include "helix.clientProperties" .) }}
{{- $dataVolumes := include "helix.dataVolumes" $ | splitList " " }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{- include "helix.nodeLabels" . | nindent 4 }}
spec:
  replicas: {{ .Values.nodes }}
  serviceName: {{ $name }}-nodes
  # A node is ready once it has found the others.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "helix.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "helix.nodeLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations: {{- merge dict $files (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "helix.pod" . | nindent 6 }}
      # Four minutes for the preStop hook, four for the node's turn, and one for the stop.
      terminationGracePeriodSeconds: 540
      {{- if .Values.affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "helix.nodeLabels" . | nindent 20 }}
      {{- end }}
      {{- if .Values.racksFromZones }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "helix.nodeLabels" . | nindent 14 }}
      {{- end }}
      containers:
        - name: helix
          {{- include "helix.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - |
              {{- if .Values.racksFromZones }}
              : "${HELIX_RACK:?the pod has no zone: upgrade to Kubernetes 1.35, or turn off racksFromZones}"
              {{- end }}
              {{- if and .Values.external.enabled (eq .Values.external.type "NodePort") }}
              # Kubernetes can't add numbers in a variable.
              HELIX_ADVERTISED_LISTENERS=${HELIX_ADVERTISED_LISTENERS%:*}:$(({{ int .Values.external.firstNodePort }} + HELIX_NODE_ID))
              {{- end }}
              {{- if include "helix.keepsId" . }}
              [ -z "$HELIX_CLUSTER_ID" ] || echo "This node runs only in cluster $HELIX_CLUSTER_ID. To found a new, empty cluster on blank volumes instead:
                kubectl delete -n {{ .Release.Namespace }} configmap {{ $name }}-cluster-id
                kubectl delete -n {{ .Release.Namespace }} pod --now -l app.kubernetes.io/instance={{ $name }},app.kubernetes.io/component=node" >&2
              {{- end }}
              exec helix-server
          # Unlike arguments, these also reach `check` and `doctor` in the pod.
          env:
            - {name: HELIX_CONFIG, value: /etc/helix/config/server.properties}
            - name: HELIX_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: HELIX_PEERS
              valueFrom:
                configMapKeyRef: {name: {{ quote $name }}, key: peers}
            {{- if include "helix.keepsId" . }}
            # With it, blank volumes found no second cluster. See cluster-id.yaml.
            - name: HELIX_CLUSTER_ID
              valueFrom:
                configMapKeyRef: {name: {{ $name }}-cluster-id, key: id, optional: true}
            {{- end }}
            # Of two pods that pass the preStop hook together, one waits until the other is back.
            - {name: HELIX_PACKAGE_STOP_WAIT_MS, value: "240000"}
            - name: HOST_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
            {{- if .Values.racksFromZones }}
            - name: HELIX_RACK
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
            {{- $host := printf "%s-$(HELIX_NODE_ID).%s" $name (include "helix.domain" .) }}
            - {name: HELIX_PEER_ADVERTISE, value: "{{ $host }}:19092"}
            - {name: HELIX_BOOTSTRAP, value: "{{ $host }}:9092"}
            {{- $listeners := printf "INTERNAL://%s:9092" $host }}
            {{- with .Values.external }}
            {{- if .enabled }}
            {{- $outside := replace "{node}" "$(HELIX_NODE_ID)" .host | default "$(HOST_IP)" }}
            {{- $listeners = printf "%s,EXTERNAL://%s:%d" $listeners $outside (int .port) }}
            {{- end }}
            {{- end }}
            - {name: HELIX_ADVERTISED_LISTENERS, value: {{ quote $listeners }}}
            {{- include "helix.clientVariables" . | nindent 12 }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.remoteStore.secret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peers, containerPort: 19092}
            - {name: http, containerPort: 9644}
          # A node answers only once it has opened its log, which an upgrade may have to index.
          startupProbe:
            httpGet: {path: /health/live, port: 9644, scheme: {{ upper $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          readinessProbe:
            httpGet: {path: /health/ready, port: 9644, scheme: {{ upper $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            exec:
              command:
                - sh
                - -c
                - |
                  case $HELIX_PEERS in
                    *,* | "$(cat /etc/helix/cluster/peers)") {{ $health }}/live ;;
                    *) echo "A single node needs a restart to take further nodes."; exit 1 ;;
                  esac
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # The node stops once the others can do without it, or after four minutes.
            preStop:
              exec:
                command: [timeout, "240", sh, -c, "until {{ $health }}/can-stop; do sleep 1; done"]
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            {{- range $dataVolumes }}
            - {name: {{ . }}, mountPath: /{{ . }}}
            {{- end }}
            - {name: config, mountPath: /etc/helix/config}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
            - {name: cluster, mountPath: /etc/helix/cluster}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/helix/{{ $volume }}}
            {{- end }}
            {{- end }}
      volumes:
        {{- include "helix.configVolume" $files | nindent 8 }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
        - {name: cluster, configMap: {name: {{ quote $name }}}}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}, defaultMode: 0440}}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    {{- range $dataVolumes }}
    - metadata:
        name: {{ . }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $.Values.storage.size }}}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
  labels: {{- include "helix.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "helix.nodeLabels" . | nindent 6 }}
