# SPDX-License-Identifier: Apache-2.0
# Lateral as a sidecar: each pod of the application has a Redis server at 127.0.0.1:6379, and all have
# the same data, in memory. The chart in contrib/helm keeps it on disk, in pods of its own.
#
#   kubectl create secret generic lateral --from-literal=invitation="$(lateral invite --print --address lateral-peers)"
#   kubectl apply -f kubernetes.yaml
#   kubectl exec POD -c lateral -- lateral status
apiVersion: v1
kind: Service
metadata:
  name: lateral-peers
spec:
  clusterIP: None # DNS answers with the address of every pod
  publishNotReadyAddresses: true # a pod becomes ready by what its peers hold, so it must be found before
  selector: {app: web}
  ports:
    - {name: lateral, port: 7462}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3 # the smallest number that keeps serving if any one machine fails
  selector:
    matchLabels: {app: web}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 180 # for web, and then for the hand-over: 512Mi take 45 s at 100 Mbit/s
      affinity:
        podAntiAffinity: # one machine must not have all copies
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: web}
      initContainers: # a sidecar (Kubernetes 1.29 or later) starts before web and is stopped after it
        - name: lateral
          image: lateral
          restartPolicy: Always
          args: [run, -D, jcs.default.cacheattributes.Persist=false] # these pods have no lasting name or volume
          env:
            - {name: LATERAL_JOIN, valueFrom: {secretKeyRef: {name: lateral, key: invitation}}}
          startupProbe: # web starts once this answers
            exec: {command: [/usr/bin/lateral, ready, --live]}
            periodSeconds: 1
            timeoutSeconds: 6
            failureThreshold: 60
          livenessProbe: # fails if the node hangs; passes while it loads or has no peers
            exec: {command: [/usr/bin/lateral, ready, --live]}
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
          resources: # Lateral takes the memory limit as its maxmemory, and a cache fills it
            requests: {cpu: 100m, memory: 512Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      containers:
        - name: web
          image: web # yours
          env:
            - {name: REDIS_URL, value: "redis://127.0.0.1:6379"}
      volumes:
        - name: tmp # sockets of lateral ready, mesh and stats
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: web
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: web}
---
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
        - {port: 7462}
    - ports:
        - {port: 8080} # the application's own
