{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{/* The name of a StatefulSet has at most 52 characters, of which "-witness" takes 8. */}}
{{- define "lateral.name" -}}
{{- $name := ternary .Release.Name (printf "%s-lateral" .Release.Name) (contains "lateral" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 44 | trimSuffix "-" -}}
{{- end }}

{{- define "lateral.secret" -}}
{{- .Values.existingSecret | default (include "lateral.name" .) -}}
{{- end }}

{{/* Selects all pods of the release, the witness too. */}}
{{- define "lateral.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The metadata of each object, apart from its name. */}}
{{- define "lateral.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "lateral.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* Not empty if the pods claim volumes. Only an explicit false turns that off, because the data would be lost. */}}
{{- define "lateral.claimsVolumes" -}}
{{- if ne (toString .Values.persistence.enabled) "false" }}true{{ end -}}
{{- end }}

{{/* Not empty if extraEnv gives the port "http" to the HTTP API, or may do so while metrics are not asked for. */}}
{{- define "lateral.portIsTaken" -}}
{{- $address := printf `(^|[:,\s])%d($|[/,\s])` (int .Values.metrics.port) -}}
{{- range .Values.extraEnv -}}
{{- $unknown := and (or .valueFrom (contains "$(" (toString .value))) (not $.Values.metrics.enabled) -}}
{{- if and (eq .name "LATERAL_HTTP") (or $unknown (regexMatch $address (toString .value))) }}true{{ end -}}
{{- end -}}
{{- end }}
