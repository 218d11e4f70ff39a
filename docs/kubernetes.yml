# A cluster of three nodes: kubectl apply -f kubernetes.yml
# Needs Kubernetes 1.28 or newer. Set the name of your image, and the size of the disks, before you apply it.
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
      terminationGracePeriodSeconds: 300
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
            # Once this ConfigMap exists, pods with blank volumes never found a second cluster.
            - name: HELIX_JOIN
              valueFrom:
                configMapKeyRef: {name: helix-founded, key: join, optional: true}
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
