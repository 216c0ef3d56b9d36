{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "lateral.name" . }}
  {{- include "lateral.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "lateral.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7462}
      from:
        - podSelector:
            matchLabels: {{- include "lateral.selector" . | nindent 14 }}
        - podSelector:
            matchLabels: {lateral-light: {{ include "lateral.name" . | quote }}}
    - ports:
        - {port: 6379}
        {{- if (.Values.sentinel).enabled }}
        - {port: 26379}
        {{- end }}
        {{- with (.Values.cluster).port }}
        - {port: {{ . }}}
        {{- end }}
        {{- if .Values.metrics.enabled }}
        - {port: {{ .Values.metrics.port }}}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
        # The hosts try each other's client ports.
        - podSelector:
            matchLabels: {{- include "lateral.selector" $ | nindent 14 }}
      {{- end }}
{{- end }}
