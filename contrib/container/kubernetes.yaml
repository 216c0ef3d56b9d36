# SPDX-License-Identifier: Apache-2.0
# Pods whose application has a Lateral beside it: it speaks to Redis at
# 127.0.0.1:6379. Pods find each other by DNS.
#
#   lateral keygen cluster.secret
#   kubectl create secret generic lateral --from-file=cluster.secret
#   kubectl apply -f kubernetes.yaml
#   kubectl exec POD -c lateral -- /usr/bin/lateral mesh
apiVersion: v1
kind: Service
metadata:
  name: lateral-peers
spec:
  clusterIP: None # DNS answers with the address of every pod
  publishNotReadyAddresses: true # a pod becomes ready by what its peers hold, so it must be found before
  selector: {app: web}
  ports:
    - {name: lateral, port: 57462}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: lateral
data:
  # The text of contrib/container/cache.ccf. With Mode=ordered a session is on every other ready pod
  # before it is answered, and a pod that is the only one still takes logins.
  cache.ccf: |
    jcs.default=LTCP
    jcs.default.cacheattributes.MaxObjects=100000
    jcs.default.elementattributes.IsEternal=false
    jcs.default.elementattributes.IsLateral=false
    jcs.default.elementattributes.MaxLifeSeconds=3600
    jcs.region.SessionCache=LTCP
    jcs.region.SessionCache.cacheattributes.Mode=ordered
    jcs.region.SessionCache.elementattributes.IsEternal=false
    jcs.region.SessionCache.elementattributes.IdleTime=3600
    jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
    jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
    jcs.auxiliary.LTCP.attributes.TcpListenerPort=57462
    jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=false
    jcs.auxiliary.LTCP.attributes.DnsPeers=lateral-peers:57462
  secret.ccf: |
    jcs.auxiliary.LTCP.attributes.ClusterSecretFile=/run/secrets/lateral/cluster.secret
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 2 # with one, the sessions end with its pod
  selector:
    matchLabels: {app: web}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1} # one more before one less: sessions always have a second holder
  template:
    metadata:
      labels: {app: web}
    spec:
      # For web, and then for Lateral, which hands the sessions over: its whole memory limit takes
      # 45 s at 100 Mbit/s. A pod ends as soon as that is done.
      terminationGracePeriodSeconds: 180
      securityContext:
        fsGroup: 65532 # lets Lateral read the Secret, and write to its state directory
      affinity:
        podAntiAffinity: # a machine that fails takes one holder of a session with it, not both
          # Preferred, as a rolling update needs room for one more pod. With more machines than pods, require it.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: web}
      # A sidecar (Kubernetes 1.29 or later): it starts before web and is stopped after it, so
      # that requests in flight still find their sessions while a pod ends.
      initContainers:
        - name: lateral
          image: lateral
          restartPolicy: Always
          # Without --ready-nodes: as long as DNS names a pod whose machine is gone, one in its place would not be ready.
          args: [run, --service, web, --config, /etc/lateral, --resp, "127.0.0.1:6379", --resp-map, 0=SessionCache]
          ports:
            - {name: lateral, containerPort: 57462}
          startupProbe: # web starts once this answers
            exec: {command: [/usr/bin/lateral, ready, --live]}
            periodSeconds: 1
            timeoutSeconds: 6
            failureThreshold: 60
          livenessProbe: # fails if the node hangs; passes while it loads or has no peers
            exec: {command: [/usr/bin/lateral, ready, --live]}
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 6
          readinessProbe:
            exec: {command: [/usr/bin/lateral, ready]}
            periodSeconds: 2
            timeoutSeconds: 5
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          resources:
            # Lateral takes the memory limit as its maxmemory, and a cache fills it: request all of it.
            requests: {cpu: 100m, memory: 512Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: config, mountPath: /etc/lateral, readOnly: true}
            - {name: secret, mountPath: /run/secrets/lateral, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: state, mountPath: /var/lib/lateral}
      containers:
        - name: web
          image: web # yours
          env:
            - {name: REDIS_URL, value: "redis://127.0.0.1:6379"}
      volumes:
        - name: config
          configMap: {name: lateral}
        - name: secret
          secret: {secretName: lateral, defaultMode: 0440}
        - name: tmp # sockets of lateral mesh, get and stats
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        # The state directory ends with its pod. For Persist=true make this Deployment a StatefulSet with
        # podManagementPolicy: Parallel, since pods wait for each other, and this volume a volumeClaimTemplate.
        - name: state
          emptyDir: {}
---
# Draining machines evicts one pod at a time, and the next only when its replacement is ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: web
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: web}
---
# The secret keeps strangers out of the cluster; this keeps them off its port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: lateral
spec:
  podSelector:
    matchLabels: {app: web}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: web}
      ports:
        - {port: 57462}
    - ports:
        - {port: 8080} # the application's own
