{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "lateral.name" . }}
  {{- include "lateral.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1 # of all voters, the witness too
  selector:
    matchLabels: {{- include "lateral.selector" . | nindent 6 }}
