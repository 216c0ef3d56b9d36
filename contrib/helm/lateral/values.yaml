# SPDX-License-Identifier: Apache-2.0

image:
  # Required: where you have pushed the image of contrib/container/Containerfile.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The name of the Service, and the prefix of all other names. The default is RELEASE-lateral, or
# the release's name if that contains "lateral".
fullnameOverride: ""

# The pods that hold the data. Two need the witness. A new cluster begins when all of them run.
# After lowering the number, which is safe by one at a time, run "lateral remove --keep-secret POD"
# in a pod that stays, and delete the other's volume. Pods without volumes need neither step.
replicas: 3

# A pod that votes and holds no data.
witness:
  enabled: false
  resources:
    requests: {cpu: 20m, memory: 128Mi}
    limits: {memory: 128Mi}
  storage: 1Gi

# The password of Redis clients. The default is a random one, which upgrades keep.
password: ""

# A Secret of your own, with the keys "password" and "invitation", and "token" for metrics.dashboard.
# The invitation is the output of: lateral invite --print --address NAME-peers
# Set it wherever the chart is rendered without access to the cluster, as by "helm template" and
# Argo CD. Each rendering would make a new secret, and new pods could not link with the old ones.
existingSecret: ""

# Lines of a redis.conf, such as "maxmemory-policy allkeys-lru".
config: []
# Further variables of the containers. "lateral run --help" lists them.
extraEnv: []

# The memory limit is Lateral's maxmemory. A cache fills it, so request all of it.
resources:
  requests: {cpu: 100m, memory: 512Mi}
  limits: {memory: 512Mi}

# The volume of each pod. Eight times the memory limit lets a full pod undo a flush; add one for each backup.
# Kubernetes refuses an upgrade that changes the size; docs/reference/kubernetes.md says how to grow the volumes.
persistence:
  # With false, no pod claims a volume, and the keys are only in memory. A new pod copies them from the other pods,
  # so all data is lost if all pods that hold it stop at once. Kubernetes refuses an upgrade that changes this value.
  enabled: true
  size: 4Gi
  # The default is the cluster's default class.
  storageClass: ""

service:
  type: ClusterIP
  port: 6379
  annotations: {}
  # Sends a client to a nearby pod if one is ready: PreferSameNode or PreferSameZone from Kubernetes 1.34,
  # or PreferClose, which means the same zone, from 1.31. By default, a client may get any pod.
  trafficDistribution: ""

# For applications that are set up for Redis Sentinel or Redis Cluster. They are sent to the addresses
# of the pods, so they must run in the same Kubernetes cluster.
sentinel:
  # Adds port 26379 to the Service.
  enabled: false
  # Only redis-py needs its master name here. Other clients may use any name.
  masterName: mymaster
cluster:
  # Adds a port for Cluster clients to the Service, usually 7379.
  port: 0
  # Serves Cluster clients on the Redis port, where some other clients then mistake Lateral for a cluster.
  enabled: false

# Each pod's port "http" serves /metrics. It needs no token, and shows no key.
# If LATERAL_HTTP in extraEnv names that port, the HTTP API gets it instead.
metrics:
  # Lets the clients of the network policy reach that port.
  enabled: false
  port: 8080
  # With true, the port also serves the read-only dashboard and API, and all of it needs the Secret's
  # "token".
  dashboard: false

# Closes the port for peers to all other pods, but those of this namespace with the label
# "lateral-light: NAME", where NAME is that of the Service.
networkPolicy:
  enabled: false
  # The "from" of the rule for the Redis, Sentinel, Cluster and metrics ports. Empty admits everyone.
  clients: []

# The pods, and the witness, are spread evenly over the values of this label of nodes.
topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# The time to hand over and to write the data.
terminationGracePeriodSeconds: 120

podSecurityContext:
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
