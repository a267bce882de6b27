{{/* The prefix of all names. 40 characters leave room for the suffixes and a StatefulSet's revision hash. */}}
{{- define "proconsul.name" -}}
{{- $name := ternary .Release.Name (printf "%s-proconsul" .Release.Name) (contains "proconsul" .Release.Name) -}}
{{- if gt (len $name) 40 }}{{ fail (printf "the name %s exceeds 40 characters; use a shorter release name" $name) }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "proconsul.secret" -}}
{{ .Values.existingSecret | default (include "proconsul.name" .) }}
{{- end }}

{{/* The name in the servers' certificate. Pod N is NAME-server-N below it. */}}
{{- define "proconsul.serversHost" -}}
{{ include "proconsul.name" . }}-server.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "proconsul.gatewayPort" -}}
{{ ternary 8501 8500 .Values.gateway.tls }}
{{- end }}

{{- define "proconsul.gatewayScheme" -}}
{{ ternary "https" "http" .Values.gateway.tls }}
{{- end }}

{{- define "proconsul.gatewayUrl" -}}
{{ include "proconsul.gatewayScheme" . }}://{{ include "proconsul.name" . }}.{{ .Release.Namespace }}.svc:{{ include "proconsul.gatewayPort" . }}
{{- end }}

{{/* Takes (list $ COMPONENT). */}}
{{- define "proconsul.labels" -}}
app.kubernetes.io/name: proconsul
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Meets the "restricted" Pod Security Standard. */}}
{{- define "proconsul.pod" -}}
# Service links would set CONSUL_* and GATEWAY_* variables for Services with such names.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "proconsul.container" -}}
image: {{ printf "%s:%s" (required "set image.repository to the image that you built" .Values.image.repository) (.Values.image.tag | default .Chart.AppVersion) | quote }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
{{- end }}

{{/* Takes (list $ (dict PATH KEY ...)). A pod sees only these keys of the Secret. */}}
{{- define "proconsul.secretVolume" -}}
- name: secrets
  secret:
    secretName: {{ include "proconsul.secret" (first .) | quote }}
    defaultMode: 0440
    items:
      {{- range $path, $key := last . }}
      - { key: {{ $key }}, path: {{ $path }} }
      {{- end }}
{{- end }}

{{/* Takes (list $ NAME SCRIPT SECRET-KEYS): the pod of a Job that calls the servers with the management token. */}}
{{- define "proconsul.adminPod" -}}
{{- $ := first . -}}
metadata:
  labels: {{- include "proconsul.labels" (list $ (index . 1)) | nindent 4 }}
spec:
  {{- include "proconsul.pod" $ | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: {{ index . 1 }}
      {{- include "proconsul.container" $ | nindent 6 }}
      args: [sh, -c, {{ index . 2 | toJson }}]
      env:
        - { name: CONSUL_HTTP_ADDR, value: "https://{{ include "proconsul.serversHost" $ }}:8501" }
        - { name: CONSUL_CACERT, value: /consul/secrets/ca.pem }
        - { name: CONSUL_HTTP_TOKEN_FILE, value: /consul/secrets/management.token }
      resources: { requests: { cpu: 50m, memory: 128Mi }, limits: { memory: 256Mi } }
      volumeMounts: [{ name: secrets, mountPath: /consul/secrets, readOnly: true }]
  volumes:
    {{- $keys := merge (dict "ca.pem" "ca.pem" "management.token" "management.token") (last .) }}
    {{- include "proconsul.secretVolume" (list $ $keys) | nindent 4 }}
{{- end }}
