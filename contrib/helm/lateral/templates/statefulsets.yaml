{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- $values := .Values }}
{{- $two := eq (int $values.replicas) 2 }}
{{- if and $two (not $values.witness.enabled) }}
{{- fail "two pods cannot fail over when the node of the primary dies: set witness.enabled=true, or replicas=3" }}
{{- end }}
{{- if and $values.witness.enabled (not $two) }}
{{- fail "the witness is the third voter of a cluster with two data pods: set replicas=2" }}
{{- end }}
{{- $repository := required "set image.repository to where you have pushed the image of contrib/container/Containerfile" $values.image.repository }}
{{- $name := include "lateral.name" . }}
{{- $secret := include "lateral.secret" . | quote }}
{{- $dashboard := .Values.metrics.dashboard }}
{{- $claimsVolumes := include "lateral.claimsVolumes" . }}
{{- $config := $values.config | default list }}
{{- if not $claimsVolumes }}
{{- /* A host that keeps nothing on disk is ephemeral, so the other pods do not wait for its data to return. */}}
{{- $config = concat $config (list `save ""` "appendonly no") }}
{{- end }}
{{- $annotations := deepCopy $values.podAnnotations }}
{{- with $values.password }}
{{- /* A new password replaces the pods. */}}
{{- $_ := set $annotations "checksum/password" (sha256sum . | trunc 6) }}
{{- end }}
{{- $sets := list (dict "name" $name "component" "data" "replicas" $values.replicas "resources" $values.resources "storage" $values.persistence.size) }}
{{- if $values.witness.enabled }}
{{- $sets = append $sets (merge (dict "name" (print $name "-witness") "component" "witness" "replicas" 1) $values.witness) }}
{{- end }}
{{- range $sets }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .name }}
  {{- include "lateral.metadata" $ | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .replicas }}
  podManagementPolicy: Parallel # after a stop of all, the pods wait for each other
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "lateral.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ .component }}
  template:
    metadata:
      labels:
        {{- include "lateral.selector" $ | nindent 8 }}
        app.kubernetes.io/component: {{ .component }}
        {{- with $values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables could be those of flags
      terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
      securityContext: {{- toYaml $values.podSecurityContext | nindent 8 }}
      {{- range $key, $value := pick $values "affinity" "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
      {{- if $value }}
      {{- dict $key $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ $values.topologyKey | quote }}
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "lateral.selector" $ | nindent 14 }}
      containers:
        - name: lateral
          {{- /* Helm reads a number in a values file as a float, which would be printed as 2.0270102e+07. */}}
          {{- $tag := $values.image.tag }}
          {{- if or (kindIs "float64" $tag) (kindIs "int64" $tag) }}{{ $tag = $tag | int64 | toString }}{{ end }}
          image: {{ printf "%s:%s" $repository ($tag | default $.Chart.AppVersion) | quote }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          args: [run]
          env:
            - {name: LATERAL_JOIN, valueFrom: {secretKeyRef: {name: {{ $secret }}, key: invitation}}}
            - {name: LATERAL_REQUIREPASS, valueFrom: {secretKeyRef: {name: {{ $secret }}, key: password}}}
            - {name: LATERAL_FOUNDING_HOSTS, valueFrom: {configMapKeyRef: {name: {{ $name }}, key: hosts}}}
            - {name: LATERAL_BIND, value: "* -::*"}
            {{- if $dashboard }}
            - {name: LATERAL_HTTP, value: ":{{ $values.metrics.port }}"}
            - {name: LATERAL_HTTP_READ_TOKEN_FILE, value: /run/secrets/lateral/token}
            {{- else if not (include "lateral.portIsTaken" $) }}
            - {name: LATERAL_METRICS, value: ":{{ $values.metrics.port }}"}
            {{- end }}
            {{- if ($values.sentinel).enabled }}
            - {name: LATERAL_SENTINEL_PORT, value: "26379"}
            - {name: LATERAL_SENTINEL_MASTER_NAME, value: {{ $values.sentinel.masterName | default "mymaster" | quote }}}
            {{- end }}
            {{- if ($values.cluster).enabled }}
            - {name: LATERAL_CLUSTER_ENABLED, value: "yes"}
            {{- end }}
            {{- with ($values.cluster).port }}
            - {name: LATERAL_CLUSTER_CLIENT_PORT, value: "{{ . }}"}
            {{- end }}
            {{- if eq .component "witness" }}
            - {name: LATERAL_WITNESS, value: "true"}
            {{- end }}
            {{- with $config }}
            # Kubernetes expands $(NAME) in a value, and turns $$ into $.
            - {name: LATERAL_REDIS_LINE, value: {{ join "\n" . | replace "$" "$$" | quote }}}
            {{- end }}
            {{- with $values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: redis, containerPort: 6379}
            {{- if ($values.sentinel).enabled }}
            - {name: sentinel, containerPort: 26379}
            {{- end }}
            {{- with ($values.cluster).port }}
            - {name: cluster, containerPort: {{ . }}}
            {{- end }}
            - {name: peers, containerPort: 7462}
            - {name: http, containerPort: {{ $values.metrics.port }}}
          {{- if eq .component "data" }}
          # The Service drops the pod meanwhile. In an upgrade the witness stops first, so two votes never go at once.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          {{- end }}
          # The probes use no port, so they work with the image of any release and with any extraEnv.
          startupProbe: # there is no answer while the files are read
            exec: {command: [/usr/bin/lateral, ready, --live]}
            periodSeconds: 2
            timeoutSeconds: 6
            failureThreshold: 300
          livenessProbe:
            exec: {command: [/usr/bin/lateral, ready, --live]}
            timeoutSeconds: 6
            failureThreshold: 6
          readinessProbe:
            exec: {command: [/usr/bin/lateral, ready]}
            periodSeconds: 2
            timeoutSeconds: 5
          securityContext: {{- toYaml $values.securityContext | nindent 12 }}
          resources: {{- toYaml .resources | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: data, mountPath: /var/lib/lateral}
            {{- if $dashboard }}
            - {name: token, mountPath: /run/secrets/lateral, readOnly: true}
            {{- end }}
      volumes:
        - name: tmp # the socket of the command line
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        {{- if not $claimsVolumes }}
        - name: data # for backups and temporary files
          emptyDir: {}
        {{- end }}
        {{- if $dashboard }}
        - name: token
          secret:
            secretName: {{ $secret }}
            defaultMode: 288 # 0440
            items: [{key: token, path: token}]
        {{- end }}
  {{- if $claimsVolumes }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .storage }}}
  {{- end }}
{{- end }}
