{{- $name := printf "%s-server" (include "proconsul.name" .) }}
{{- $labels := include "proconsul.labels" (list . "server") | fromYaml | toJson }}
{{- $metadata := include "proconsul.metadata" (list . $name "server") }}
apiVersion: v1
kind: Service
metadata: {{ include "proconsul.monitoredMetadata" (list . $name "server") }}
spec:
  clusterIP: None
  # Servers must find each other before they can be ready.
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports: [{ name: https, port: 8501 }]
---
apiVersion: v1
kind: ConfigMap
metadata: {{ $metadata }}
data:
  config.json: {{ toJson .Values.servers.config | toJson }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ $metadata }}
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ $labels }} }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ $metadata }}
spec:
  replicas: 3
  serviceName: {{ $name }}
  # No server is ready without a quorum. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector: { matchLabels: {{ $labels }} }
  template:
    {{- $annotations := dict "checksum/config" (toJson .Values.servers.config | sha256sum) }}
    metadata: {{ include "proconsul.podMetadata" (list . "server" $annotations) }}
    spec:
      {{- include "proconsul.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      {{- include "proconsul.topologySpread" (list . "server" list) | nindent 6 }}
      affinity:
        podAntiAffinity:
          {{- $term := printf "{ topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: %s } }" $labels }}
          {{- if eq .Values.servers.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: {{ $term }} }]
          {{- end }}
      containers:
        - name: server
          {{- include "proconsul.container" . | nindent 10 }}
          args:
            - proconsul
            - agent
            - -config-file=/consul/secrets/server1/agent.json
            - -config-file=/consul/config/config.json
            - -node=$(POD_NAME)
            - -advertise=$(POD_IP)
            - -bootstrap-expect=3
            - -retry-interval=2s
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            # For the readiness probe and `kubectl exec`.
            - { name: CONSUL_HTTP_TOKEN_FILE, value: /consul/secrets/management.token }
            - { name: CONSUL_CACERT, value: /consul/secrets/server1/ca.pem }
            - { name: CONSUL_TLS_SERVER_NAME, value: {{ include "proconsul.serversHost" . }} }
          envFrom: {{ toJson .Values.servers.envFrom }}
          ports:
            - { name: https, containerPort: 8501 }
            - { name: rpc, containerPort: 8300 }
            - { name: gossip-tcp, containerPort: 8301 }
            - { name: gossip-udp, containerPort: 8301, protocol: UDP }
          # Liveness does not depend on a leader: a restart cannot restore a quorum.
          livenessProbe:
            httpGet: { scheme: HTTPS, port: https, path: /v1/status/leader }
            timeoutSeconds: 10
            failureThreshold: 6
          startupProbe:
            httpGet: { scheme: HTTPS, port: https, path: /v1/status/leader }
            timeoutSeconds: 10
            periodSeconds: 1
            failureThreshold: 900
          # An update or a drain stops the next server as soon as this one is ready. So a new pod is ready only after
          # `upgrade check` has passed once. From then on, knowing a leader is enough.
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - healthy && { [ -e /tmp/checked ] || { proconsul upgrade check && touch /tmp/checked; }; }
            periodSeconds: 3
            timeoutSeconds: 30
          resources: {{ toJson .Values.servers.resources }}
          volumeMounts:
            - { name: data, mountPath: /consul/data }
            - { name: config, mountPath: /consul/config, readOnly: true }
            - { name: secrets, mountPath: /consul/secrets, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
        - { name: tmp, emptyDir: {} }
        {{- $keys := dict "server1/agent.json" "server.json" "server1/ca.pem" "ca.pem" "server1/cert.pem" "server.pem" "server1/key.pem" "server-key.pem" "management.token" "management.token" }}
        {{- include "proconsul.secretVolume" (list . $keys) | nindent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ quote .Values.servers.storage.size }} } }
        {{- with .Values.servers.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
