{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if and .Values.existingSecret .Values.password }}
{{- fail "password has no effect together with existingSecret: put it into that Secret" }}
{{- end }}
{{- if not .Values.existingSecret }}
{{- $name := include "lateral.name" . }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $invitation := printf "lateral://%s:%s@%s-peers:7462" $name (randBytes 32 | sha256sum) $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "lateral.metadata" . | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep # as the volumes are kept
data:
  invitation: {{ $kept.invitation | default (b64enc $invitation) | quote }}
  password: {{ coalesce (b64enc .Values.password) $kept.password (randAlphaNum 32 | b64enc) | quote }}
  token: {{ $kept.token | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
