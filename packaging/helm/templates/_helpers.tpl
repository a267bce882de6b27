{{/* `helm upgrade --reuse-values` passes only the values of the previous chart, so any that it lacks may be absent. */}}

{{/* The prefix of all names. 40 characters leave room for the suffixes and a StatefulSet's revision hash. */}}
{{- define "proconsul.name" -}}
{{- if eq (toString .Values.enabled) "false" }}{{ fail "enabled: false needs a condition in the parent chart's dependency" }}{{ end -}}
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

{{/* Takes (list $ NAME COMPONENT) and optional annotations. `helm template` adds no namespace by itself. */}}
{{- define "proconsul.metadata" -}}
{{- $labels := include "proconsul.labels" (list (first .) (index . 2)) | fromYaml }}
{{- $metadata := dict "name" (index . 1) "namespace" (first .).Release.Namespace "labels" $labels }}
{{- with slice . 3 | first }}{{ $_ := set $metadata "annotations" . }}{{ end }}
{{- toJson $metadata }}
{{- end }}

{{/* The same for a Service that a ServiceMonitor selects. Argo CD may overwrite app.kubernetes.io/instance. */}}
{{- define "proconsul.monitoredMetadata" -}}
{{- $metadata := include "proconsul.metadata" . | fromJson }}
{{- $_ := set $metadata.labels "proconsul/release" (first .).Release.Name }}
{{- toJson $metadata }}
{{- end }}

{{/* Takes (list $ COMPONENT) and optional annotations. */}}
{{- define "proconsul.podMetadata" -}}
{{- $values := (first .).Values }}
{{- $labels := include "proconsul.labels" (slice . 0 2) | fromYaml }}
{{- range $label, $value := $values.podLabels }}
{{- if hasKey $labels $label }}{{ fail (printf "podLabels cannot set %s, by which the chart selects its pods" $label) }}{{ end }}
{{- $_ := set $labels $label $value }}
{{- end }}
{{- $metadata := dict "labels" $labels }}
{{- with merge dict (slice . 2 | first | default dict) ($values.podAnnotations | default dict) }}
{{- $_ := set $metadata "annotations" . }}
{{- end }}
{{- toJson $metadata }}
{{- end }}

{{/* Takes (list $ COMPONENT DEFAULT-CONSTRAINTS). */}}
{{- define "proconsul.topologySpread" -}}
{{- $selector := dict "matchLabels" (include "proconsul.labels" (slice . 0 2) | fromYaml) }}
{{- with (first .).Values.topologySpreadConstraints | default (last .) -}}
topologySpreadConstraints:
  {{- range . }}
  - {{ ternary . (set (deepCopy .) "labelSelector" $selector) (hasKey . "labelSelector") | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "proconsul.podSecurityContext" -}}
{{- $ids := dict "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000 }}
{{- $given := ternary .Values.podSecurityContext $ids (hasKey .Values "podSecurityContext") }}
{{- if (.Values.openshift).enabled }}{{ $given = omit ($given | default dict) "runAsUser" "runAsGroup" "fsGroup" }}{{ end }}
{{- $confined := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- mergeOverwrite $confined ($given | default dict) | toJson }}
{{- end }}

{{/* Meets the "restricted" Pod Security Standard. */}}
{{- define "proconsul.pod" -}}
# Service links would set CONSUL_* and GATEWAY_* variables for Services with such names.
enableServiceLinks: false
securityContext: {{ include "proconsul.podSecurityContext" . }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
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
{{- $confined := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ mergeOverwrite $confined (.Values.securityContext | default dict) | toJson }}
{{- end }}

{{/* Takes (list $ (dict PATH KEY ...)). A pod sees only these keys of the Secret. */}}
{{- define "proconsul.secretVolume" -}}
- name: secrets
  secret:
    secretName: {{ include "proconsul.secret" (first .) | quote }}
    {{- /* The files belong to root, and to the fsGroup if there is one. */}}
    defaultMode: {{ if (include "proconsul.podSecurityContext" (first .) | fromJson).fsGroup }}0440{{ else }}0444{{ end }}
    items:
      {{- range $path, $key := last . }}
      - { key: {{ $key }}, path: {{ $path }} }
      {{- end }}
{{- end }}

{{/* Takes (list $ NAME SCRIPT SECRET-KEYS): the pod of a Job that calls the servers with the management token. */}}
{{- define "proconsul.adminPod" -}}
{{- $ := first . -}}
metadata: {{ include "proconsul.podMetadata" (slice . 0 2) }}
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

{{/* The flags of kubernetes-secret.ts for the extra names in the gateways' certificate, as a YAML list. */}}
{{- define "proconsul.certificateFlags" -}}
{{- range .Values.gateway.extraDnsNames }}
- --dns-name={{ . }}
{{- end }}
{{- range .Values.gateway.extraIpAddresses }}
- {{ printf "--ip-address=%s" . | quote }}
{{- end }}
{{- end }}
