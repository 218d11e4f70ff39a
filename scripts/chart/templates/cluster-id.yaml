{{- /* Keeps the cluster's id outside the volumes. A pod creates the ConfigMap, because the id is unknown while the
chart is rendered. The ConfigMap belongs to no release, so Helm and Argo CD neither reset nor prune it. */}}
{{- if include "helix.keepsId" . }}
{{- $name := print (include "helix.name" .) "-cluster-id" }}
{{- $labels := print (include "helix.labels" .) "\napp.kubernetes.io/component: cluster-id" }}
{{- $files := dict "client.properties" (include "helix.clientProperties" .) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- nindent 4 $labels }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- nindent 4 $labels }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}], verbs: [get, create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- nindent 4 $labels }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- nindent 4 $labels }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- nindent 6 $labels }}
  template:
    metadata:
      labels: {{- nindent 8 $labels }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations: {{- merge dict $files (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "helix.pod" (dict "Values" (set (deepCopy .Values) "serviceAccountName" $name)) | nindent 6 }}
      containers:
        - name: cluster-id
          {{- include "helix.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - |
              trap exit TERM
              account=/var/run/secrets/kubernetes.io/serviceaccount name={{ $name }}
              url=https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$(cat $account/namespace)/configmaps/$name
              api() { curl -sS --noproxy '*' -m 20 -o /dev/null --cacert $account/ca.crt --oauth2-bearer "$(cat $account/token)" "$@"; }
              while :; do
                status=$(api -w '%{http_code}' "$url")
                if [ "$status" = 404 ]; then
                  id=$(helix-server cluster | sed -nE '1s/^cluster ([A-Za-z0-9_-]{22}),.*/\1/p')
                  [ -n "$id" ] && api -f -X PATCH -H 'Content-Type: application/apply-patch+yaml' "$url?fieldManager=helix" \
                    -d "{apiVersion: v1, kind: ConfigMap, metadata: {name: $name}, data: {id: '$id'}}" &&
                    echo "The ConfigMap $name now names cluster $id."
                elif [ "$status" != 200 ]; then
                  echo "Can't read the ConfigMap $name (status $status): let this pod reach the Kubernetes API."
                fi
                sleep 10 & wait
              done
          env:
            - {name: HELIX_BOOTSTRAP, value: "{{ include "helix.service" . }}:9092"}
            {{- include "helix.clientVariables" . | nindent 12 }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          resources:
            requests: {cpu: 5m, memory: 32Mi}
            limits: {memory: 256Mi}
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
