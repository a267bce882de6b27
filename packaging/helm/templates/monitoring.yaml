{{- /* Objects of the Prometheus Operator. The rules select the jobs by the names in monitoring/prometheus.yml. */}}
{{- $name := include "proconsul.name" . }}
{{- if (.Values.serviceMonitor).enabled }}
{{- $gateway := dict "port" (include "proconsul.gatewayScheme" .) "host" (printf "%s.%s.svc" $name .Release.Namespace) }}
{{- $server := dict "port" "https" "host" (include "proconsul.serversHost" .) }}
{{- $jobs := dict
  "server" (list (merge (dict "job" "agents" "path" "/v1/agent/metrics") $server))
  "gateway" (list (merge (dict "job" "gateways" "path" "/metrics") $gateway) (merge (dict "job" "health" "path" "/v1/prometheus/health") $gateway))
}}
{{- if .Values.sync.enabled }}{{ $_ := set $jobs "sync" (list (dict "job" "sync" "path" "/metrics" "port" "http")) }}{{ end }}
{{- $secret := include "proconsul.secret" . | quote }}
{{- range $component, $endpoints := $jobs }}
{{- $metadata := include "proconsul.metadata" (list $ (printf "%s-%s" $name $component) $component) | fromJson }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{ mergeOverwrite $metadata (dict "labels" ($.Values.serviceMonitor.labels | default dict)) | toJson }}
spec:
  selector: { matchLabels: {{ dict "proconsul/release" $.Release.Name "app.kubernetes.io/component" $component | toJson }} }
  endpoints:
    {{- range $endpoints }}
    - port: {{ .port }}
      scheme: {{ .port }}
      path: {{ .path }}
      {{- if eq .job "agents" }}
      params: { format: [prometheus] }
      {{- end }}
      {{- with $.Values.serviceMonitor.interval }}
      interval: {{ quote . }}
      {{- end }}
      {{- if ne .job "sync" }}
      authorization: { credentials: { name: {{ $secret }}, key: discovery.token } }
      {{- end }}
      {{- if eq .port "https" }}
      tlsConfig: { serverName: {{ .host }}, ca: { secret: { name: {{ $secret }}, key: ca.pem } } }
      {{- end }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: proconsul-{{ .job }} }
        {{- if eq .job "health" }}
        # The service alerts merge the series of all gateways, which may differ only in `instance`.
        - { action: labeldrop, regex: pod }
        {{- end }}
      # The operator labels each target with its Service, which displaces a metric's own `service`.
      metricRelabelings:
        - { action: replace, sourceLabels: [exported_service], regex: (.+), targetLabel: service }
    {{- end }}
{{- end }}
{{- end }}
{{- if (.Values.prometheusRule).enabled }}
{{- $metadata := include "proconsul.metadata" (list . $name "rules") | fromJson }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ mergeOverwrite $metadata (dict "labels" (.Values.prometheusRule.labels | default dict)) | toJson }}
spec:
  groups:
    {{- range $file := list "files/alerts.yml" "files/service-alerts.yml" }}
    {{- ($.Files.Get $file | fromYaml).groups | required (printf "%s has no rules" $file) | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
