# SPDX-License-Identifier: Apache-2.0
# An application beside the Helm chart: the chart's pods hold the data, and each pod of the application has a
# light host at 127.0.0.1:6379, which keeps the keys that it reads. Any number of these pods may come and go.
#
#   helm install lateral contrib/helm/lateral --set image.repository=REGISTRY/lateral,image.tag=TAG
#   kubectl apply -f light-sidecar.yaml
#   kubectl exec lateral-0 -- lateral status
#
# The name "lateral" of the Secret, and in the label, is that of the chart's Service.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 10
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels:
        app: web
        lateral-light: lateral # the chart's network policy admits these pods as peers
    spec:
      enableServiceLinks: false # their variables could be those of flags
      initContainers: # a sidecar (Kubernetes 1.29 or later) starts before web and is stopped after it
        - name: lateral
          image: lateral
          restartPolicy: Always
          args: [run]
          env:
            - {name: LATERAL_JOIN, valueFrom: {secretKeyRef: {name: lateral, key: invitation}}}
            - {name: LATERAL_REQUIREPASS, valueFrom: {secretKeyRef: {name: lateral, key: password}}}
            - {name: LATERAL_LIGHT, value: "true"}
          startupProbe: # web starts once this answers
            exec: {command: [/usr/bin/lateral, ready, --live]}
            periodSeconds: 1
            timeoutSeconds: 6
            failureThreshold: 60
          livenessProbe: # fails if the process hangs; passes while it has no primary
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
          # The memory limit is its maxmemory, which it fills. It has no CPU limit, because writes of the keys
          # that it holds would wait while it is throttled.
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      containers:
        - name: web
          image: web # yours
          env:
            - {name: REDIS_PASSWORD, valueFrom: {secretKeyRef: {name: lateral, key: password}}}
            - {name: REDIS_URL, value: "redis://:$(REDIS_PASSWORD)@127.0.0.1:6379"}
      volumes:
        - name: tmp # the socket of the command line
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: web
spec:
  podSelector:
    matchLabels: {app: web}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7462} # all hosts link with each other, which carries their messages
      from:
        - podSelector:
            matchLabels: {lateral-light: lateral}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: lateral}
    - ports:
        - {port: 8080} # the application's own
