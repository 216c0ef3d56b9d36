{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /* DNS lists only the pods that run, so a pod with an empty volume needs the size to know that it is not the whole
cluster. In the template of the pods, a change of the size would replace them all. */}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "lateral.name" . }}
  {{- include "lateral.metadata" . | nindent 2 }}
data:
  hosts: {{ add .Values.replicas (ternary 1 0 .Values.witness.enabled) | quote }}
