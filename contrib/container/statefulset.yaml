# SPDX-License-Identifier: Apache-2.0
# Two nodes with the same data, encrypted and on disk, at redis://:PASSWORD@redis:6379.
#
#   kubectl create secret generic redis --from-literal=password="$(openssl rand -hex 16)" \
#     --from-literal=invitation="$(lateral invite --print --address redis-peers)"
#   kubectl apply -f statefulset.yaml
#   kubectl exec redis-0 -- lateral mesh
apiVersion: v1
kind: Service
metadata:
  name: redis
spec:
  selector: {app: redis}
  ports:
    - {name: redis, port: 6379}
---
apiVersion: v1
kind: Service
metadata:
  name: redis-peers
spec:
  clusterIP: None # DNS answers with the address of every pod
  publishNotReadyAddresses: true
  selector: {app: redis}
  ports:
    - {name: lateral, port: 7462}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redis
spec:
  serviceName: redis-peers
  replicas: 2
  podManagementPolicy: Parallel # after a stop of all, nodes wait for each other
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
    spec:
      terminationGracePeriodSeconds: 120
      securityContext: {fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: redis}}}
      containers:
        - name: lateral
          image: lateral
          env:
            - {name: LATERAL_JOIN, valueFrom: {secretKeyRef: {name: redis, key: invitation}}}
            - {name: LATERAL_REQUIREPASS, valueFrom: {secretKeyRef: {name: redis, key: password}}}
            - {name: LATERAL_BIND, value: 0.0.0.0}
          startupProbe: # there is no answer while the files are read
            exec: {command: [/usr/bin/lateral, ready, --live]}
            periodSeconds: 2
            timeoutSeconds: 6
            failureThreshold: 150
          livenessProbe:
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
          resources:
            requests: {cpu: 100m, memory: 512Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: data, mountPath: /var/lib/lateral}
      volumes:
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 2Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: redis
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: redis}
