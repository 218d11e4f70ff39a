# A cluster of three nodes: kubectl apply -f kubernetes.yml
# Needs Kubernetes 1.28 or newer. Set the name of your image in both places, and the size of the disks, before you apply it.
# Read scaling.md before you change the number of replicas.

# Where clients connect first. The nodes then tell them their own addresses.
apiVersion: v1
kind: Service
metadata:
  name: helix
  labels: {app: helix}
spec:
  selector: {app: helix}
  ports:
    - {name: kafka, port: 9092}
---
# Gives each node a name.
apiVersion: v1
kind: Service
metadata:
  name: helix-nodes
  labels: {app: helix}
spec:
  clusterIP: None
  selector: {app: helix}
  # Nodes look for each other before they are ready.
  publishNotReadyAddresses: true
  ports:
    - {name: kafka, port: 9092}
    - {name: peers, port: 19092}
    - {name: http, port: 9644}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: helix
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: helix}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: helix
spec:
  replicas: 3
  serviceName: helix-nodes
  # A node is ready once it has found the others.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: helix}
  template:
    metadata:
      labels: {app: helix}
    spec:
      # Four minutes for the preStop hook, four for the node's turn, and one for the stop.
      terminationGracePeriodSeconds: 540
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: helix}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: helix
          image: helix
          imagePullPolicy: IfNotPresent
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: HELIX_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - {name: HELIX_ADVERTISE, value: "$(POD).helix-nodes.$(NAMESPACE).svc:9092"}
            - {name: HELIX_PEER_LISTEN, value: "0.0.0.0:19092"}
            - {name: HELIX_PEER_ADVERTISE, value: "$(POD).helix-nodes:19092"}
            # The founders. Further pods join through them, so the list stays as it is.
            - name: HELIX_PEERS
              value: "0@helix-0.helix-nodes:19092,1@helix-1.helix-nodes:19092,2@helix-2.helix-nodes:19092"
            # Once this ConfigMap exists, blank volumes found no second cluster. To found one, delete it and the pods.
            - name: HELIX_CLUSTER_ID
              valueFrom:
                configMapKeyRef: {name: helix-cluster-id, key: id, optional: true}
            - {name: HELIX_STOP_WAIT_MS, value: "240000"}
            - {name: HELIX_DEFAULT_REPLICATION_FACTOR, value: "3"}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peers, containerPort: 19092}
            - {name: http, containerPort: 9644}
          # The HTTP address may use TLS, with a certificate for another name.
          livenessProbe:
            exec:
              command: [sh, -c, "curl -fsk https://127.0.0.1:9644/health/live || curl -fsS http://127.0.0.1:9644/health/live"]
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec:
              command: [sh, -c, "curl -fsk https://127.0.0.1:9644/health/ready || curl -fsS http://127.0.0.1:9644/health/ready"]
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            # The node stops once the others can do without it, or after four minutes.
            preStop:
              exec:
                command:
                  - timeout
                  - "240"
                  - sh
                  - -c
                  - >-
                    until curl -fsk https://127.0.0.1:9644/health/can-stop ||
                    curl -fsS http://127.0.0.1:9644/health/can-stop; do sleep 1; done
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
# The rest keeps the cluster's id outside the volumes, in the ConfigMap helix-cluster-id.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: helix-cluster-id
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: helix-cluster-id
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [helix-cluster-id], verbs: [get, create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: helix-cluster-id
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: helix-cluster-id}
subjects:
  - {kind: ServiceAccount, name: helix-cluster-id}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: helix-cluster-id
spec:
  selector:
    matchLabels: {app: helix-cluster-id}
  template:
    metadata:
      labels: {app: helix-cluster-id}
    spec:
      serviceAccountName: helix-cluster-id
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: cluster-id
          image: helix
          imagePullPolicy: IfNotPresent
          command:
            - sh
            - -c
            - |
              trap exit TERM
              account=/var/run/secrets/kubernetes.io/serviceaccount name=helix-cluster-id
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
            - {name: HELIX_BOOTSTRAP, value: "helix:9092"}
          resources:
            requests: {cpu: 5m, memory: 32Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
