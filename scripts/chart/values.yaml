# docs/kubernetes.md explains the Secrets, and how to grow and shrink.

# The name of the objects and volumes, so it can't change later. By default that of the release.
fullnameOverride: ""

# 1, or 3 and more.
nodes: 3

image:
  # Where you have pushed the image. Required.
  repository: ""
  # By default the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The volumes of each node. Kubernetes refuses later changes of these values.
storage:
  # Each is a log directory of this size and class. To change the number, see "Several disks" in docs/kubernetes.md.
  volumes: 1
  size: 20Gi
  className: ""

# A small pod keeps the cluster's id in the ConfigMap NAME-cluster-id, so that blank volumes found no second cluster.
# It gets its own ServiceAccount and a Role for that ConfigMap. `cluster-id` below `config` replaces it.
keepClusterId: true

resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# Settings and properties of docs/configuration.md, such as `write-durability: fsync`. With --set, escape their dots:
# --set 'config.num\.partitions=3'
config: {}

tls:
  # A Secret with tls.crt, tls.key and ca.crt, for clients, HTTP and the registry.
  secret: ""
  # The same for connections between nodes, from a CA that signs nothing else.
  peerSecret: ""
  # To add peerSecret to a running cluster, upgrade once with `both`, then with `tls`.
  peerSecurity: tls
  # Also accepts clients without TLS and authentication, while they migrate.
  # Outside clients need external.open too.
  alsoPlaintext: false

# Authentication and authorization.
logins:
  # A Secret with the keys `users` (a users file) and `password` (the administrator's, without a line break).
  # Needs both Secrets above.
  secret: ""
  admin: admin
  # Whether other users need ACLs.
  acls: true

# An upgrade that removes TLS, authentication or ACLs is refused, unless this is its Helm revision number.
lessSecureRevision: 0
# An upgrade that drops a value that protects data is refused, unless this is the code from the error message.
acceptDataRisk: ""

# A Service for each node, for clients outside the cluster. {node} stands for the node's number.
external:
  enabled: false
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # Such as kafka-{node}.example.com. With NodePort, the default is the IPv4 address of the pod's machine.
  host: ""
  # The port of load balancers.
  port: 9094
  # The NodePort of node 0. The others count up from it.
  firstNodePort: 30094
  annotations: {}
  # A Secret with tls.crt and tls.key that these clients see in place of tls.secret.
  tlsSecret: ""
  # Without authentication, everyone who reaches these Services can read and delete all records.
  # Set this to accept that risk.
  open: false

# Spreads the pods over zones, and makes each zone a rack. Needs Kubernetes 1.35.
racksFromZones: false

# The schema registry, on port 8081.
registry:
  enabled: false

# The object store for tiered storage.
remoteStore:
  # s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX
  url: ""
  # A Secret with environment variables, such as AWS_ACCESS_KEY_ID. To use the pod's identity, set
  # HELIX_REMOTE_CREDENTIALS=instance.
  secret: ""

# A pod that backs up the cluster. url and secret are as above.
backup:
  url: ""
  secret: ""
  # Further arguments of `backup run`, such as --keep=30d.
  args: []
  resources:
    requests: {cpu: 100m, memory: 512Mi}

# These need the Prometheus operator.
monitoring:
  podMonitor: false
  # The rules cover all Helix clusters of a Prometheus, so turn them on in one release.
  rules: false
  # The labels by which your Prometheus selects both.
  labels: {}
  # With authentication: a Secret with `username` and `password` of a user who may describe the cluster.
  secret: ""

# The user and group of all pods. With null, the cluster chooses them, as OpenShift does.
userId: 10001

# For all pods, as in Kubernetes.
serviceAccountName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# For the nodes. By default they prefer different machines.
affinity: {}
