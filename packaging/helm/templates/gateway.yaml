{{- $name := include "proconsul.name" . }}
{{- $labels := include "proconsul.labels" (list . "gateway") | fromYaml | toJson }}
{{- $metadata := include "proconsul.metadata" (list . (printf "%s-gateway" $name) "gateway") }}
{{- $scheme := include "proconsul.gatewayScheme" . }}
{{- $port := include "proconsul.gatewayPort" . }}
apiVersion: v1
kind: Service
metadata: {{ include "proconsul.monitoredMetadata" (list . $name "gateway" (.Values.service).annotations) }}
spec:
  type: {{ (.Values.service).type | default "ClusterIP" }}
  selector: {{ $labels }}
  ports:
    - { name: {{ $scheme }}, port: {{ $port }} }
    - { name: dns-tcp, port: 53, targetPort: 8600 }
    - { name: dns-udp, port: 53, targetPort: 8600, protocol: UDP }
{{- if (.Values.externalService).enabled }}
---
apiVersion: v1
kind: Service
metadata: {{ include "proconsul.metadata" (list . (printf "%s-external" $name) "external" .Values.externalService.annotations) }}
spec:
  type: {{ .Values.externalService.type | default "LoadBalancer" }}
  {{- with .Values.externalService.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  selector: {{ $labels }}
  ports: [{ name: {{ $scheme }}, port: {{ $port }} }]
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ $metadata }}
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ $labels }} }
---
apiVersion: apps/v1
kind: Deployment
metadata: {{ $metadata }}
spec:
  replicas: {{ .Values.gateway.replicas }}
  strategy: { rollingUpdate: { maxUnavailable: 0 } }
  selector: { matchLabels: {{ $labels }} }
  template:
    {{- /* A gateway reads its certificate at start. */}}
    {{- $annotations := dict }}
    {{- with include "proconsul.certificateFlags" . }}{{ $annotations = dict "checksum/certificate-names" (sha256sum .) }}{{ end }}
    metadata: {{ include "proconsul.podMetadata" (list . "gateway" $annotations) }}
    spec:
      {{- include "proconsul.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      {{- $acrossNodes := dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway" }}
      {{- include "proconsul.topologySpread" (list . "gateway" (list $acrossNodes)) | nindent 6 }}
      containers:
        - name: gateway
          {{- include "proconsul.container" . | nindent 10 }}
          args: [proconsul-gateway, -config-file=/consul/secrets/gateway/gateway.env]
          {{- $nodes := list }}
          {{- range until 3 }}
          {{- $nodes = append $nodes (printf "https://%s-server-%d.%s:8501" $name . (include "proconsul.serversHost" $)) }}
          {{- end }}
          {{- /* One process: the gateway would otherwise start one for each core of the node. */}}
          {{- $env := dict "GATEWAY_NODES" (join "," $nodes) "GATEWAY_LISTEN" (printf "0.0.0.0:%s" $port) "GATEWAY_DNS_LISTEN" "0.0.0.0:8600" "GATEWAY_PROCESSES" "1" "GATEWAY_DRAIN" "20s" "GATEWAY_GROUP" (printf "%s.%s" .Release.Name .Release.Namespace) }}
          {{- /* Node.js would limit its heap to half of the memory, which 20,000 different watches exceed. The variable would override one from envFrom. */}}
          {{- if not .Values.gateway.envFrom }}
          {{- $_ := set $env "NODE_OPTIONS" "--max-old-space-size-percentage=70" }}
          {{- end }}
          {{- if .Values.gateway.tls }}
          {{- $env = merge $env (dict "GATEWAY_TLS_CERT" "/consul/secrets/gateway/cert.pem" "GATEWAY_TLS_KEY" "/consul/secrets/gateway/key.pem") }}
          {{- end }}
          {{- range $variable, $value := .Values.gateway.env }}
          {{- $_ := set $env $variable (ternary $value (toJson $value) (kindIs "string" $value)) }}
          {{- end }}
          env:
            {{- range $variable, $value := $env }}
            - { name: {{ quote $variable }}, value: {{ $value | replace "$" "$$" | toJson }} }
            {{- end }}
          {{- with .Values.gateway.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - { name: {{ $scheme }}, containerPort: {{ $port }} }
            - { name: dns-tcp, containerPort: 8600 }
            - { name: dns-udp, containerPort: 8600, protocol: UDP }
          livenessProbe:
            httpGet: { scheme: {{ upper $scheme }}, port: {{ $port }}, path: /health }
            timeoutSeconds: 10
            failureThreshold: 6
          # A gateway must reach a leader once. It then stays in the Service without one, to hold writes during an
          # election and to serve DNS from stored responses during an outage.
          startupProbe:
            httpGet: { scheme: {{ upper $scheme }}, port: {{ $port }}, path: /ready }
            periodSeconds: 1
            timeoutSeconds: 10
            failureThreshold: 900
          # Nodes keep routing to a pod for a moment after it is told to stop.
          lifecycle: { preStop: { exec: { command: [sleep, "5"] } } }
          resources: {{ toJson .Values.gateway.resources }}
          volumeMounts:
            - { name: data, mountPath: /consul/data }
            - { name: secrets, mountPath: /consul/secrets, readOnly: true }
      volumes:
        - { name: data, emptyDir: {} }
        {{- $keys := dict "gateway/gateway.env" "gateway.env" "gateway/ca.pem" "ca.pem" "gateway/cert.pem" "gateway.pem" "gateway/key.pem" "gateway-key.pem" }}
        {{- include "proconsul.secretVolume" (list . $keys) | nindent 8 }}
