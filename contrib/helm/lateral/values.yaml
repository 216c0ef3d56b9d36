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
# After lowering the number, which is safe by one at a time, run "lateral remove POD" in a pod
# that stays, and delete the other's volume.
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

# A Secret of your own, with the keys "password" and "invitation".
# The invitation is the output of: lateral invite --print --address NAME-peers
# Set it wherever the chart is rendered without access to the cluster, as by "helm template" and
# Argo CD. Each rendering would make a new secret, and new pods could not link with the old ones.
existingSecret: ""

# Lines of a redis.conf, such as "maxmemory-policy allkeys-lru".
config: []
# Further variables of the containers. Each flag of "lateral run" has one.
extraEnv: []

# The memory limit is Lateral's maxmemory. A cache fills it, so request all of it.
resources:
  requests: {cpu: 100m, memory: 512Mi}
  limits: {memory: 512Mi}

# The volume of each pod. Eight times the memory limit lets a full pod undo a flush; add one for each backup.
persistence:
  size: 4Gi
  # The default is the cluster's default class.
  storageClass: ""

service:
  type: ClusterIP
  port: 6379
  annotations: {}

# Each pod's port "http" serves /metrics and the probes. It needs no token, and shows no key.
metrics:
  # Lets the clients of the network policy reach that port.
  enabled: false
  port: 8080

# Closes the port for peers to all other pods, but those of this namespace with the label
# "lateral-light: NAME", where NAME is that of the Service.
networkPolicy:
  enabled: false
  # The "from" of the rule for the Redis and metrics ports. Empty admits everyone.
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
