{{- if .Values.sync.enabled }}
{{- $name := printf "%s-sync" (include "proconsul.name" .) }}
{{- $labels := include "proconsul.labels" (list . "sync") | fromYaml | toJson }}
{{- $metadata := include "proconsul.metadata" (list . $name "sync") }}
{{- $cluster := required "set sync.cluster to a name for this Kubernetes cluster" .Values.sync.cluster }}
{{- /* Roles of the whole cluster must differ between namespaces. */}}
{{- $role := printf "%s:%s" .Release.Namespace $name }}
apiVersion: v1
kind: Service
metadata: {{ include "proconsul.monitoredMetadata" (list . $name "sync") }}
spec:
  # Only lets Prometheus find the pods.
  clusterIP: None
  selector: {{ $labels }}
  ports: [{ name: http, port: 8080 }]
---
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: {{ quote $role }}, labels: {{ $labels }} }
rules:
  - { apiGroups: [""], resources: [services, nodes], verbs: [list, watch] }
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: {{ quote $role }}, labels: {{ $labels }} }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }]
---
{{- /* Not a hook: `--wait` runs those after the syncer is ready, which needs this token. */}}
{{- $script := tpl (.Files.Get "files/sync-token.sh") . }}
{{- $pod := include "proconsul.adminPod" (list . "sync-token" $script (dict "sync.token" "sync.token")) }}
{{- /* A Job cannot be changed or run again, so each revision has its own. `helm template` always renders revision 1. */}}
{{- $job := printf "%s-token-%s" $name (print .Release.Revision (toJson .Values) $pod | sha256sum | trunc 8) }}
{{- $onEverySync := dict "argocd.argoproj.io/sync-options" "Force=true,Replace=true" }}
apiVersion: batch/v1
kind: Job
metadata: {{ include "proconsul.metadata" (list . $job "sync-token" $onEverySync) }}
spec:
  backoffLimit: 2
  template: {{- $pod | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{ $metadata }}
spec:
  # One writes, and one stands by.
  replicas: 2
  selector: { matchLabels: {{ $labels }} }
  template:
    metadata: {{ include "proconsul.podMetadata" (list . "sync") }}
    spec:
      {{- include "proconsul.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      {{- include "proconsul.topologySpread" (list . "sync" list) | nindent 6 }}
      containers:
        - name: sync
          {{- include "proconsul.container" . | nindent 10 }}
          args: [sync, kubernetes, -cluster={{ $cluster }}, -all={{ .Values.sync.all }}, "-listen=:8080"]
          env:
            - { name: CONSUL_HTTP_ADDR, value: {{ include "proconsul.gatewayUrl" . | quote }} }
            - { name: CONSUL_CACERT, value: /consul/secrets/ca.pem }
            - { name: CONSUL_HTTP_TOKEN_FILE, value: /consul/secrets/sync.token }
          {{- with .Values.sync.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports: [{ name: http, containerPort: 8080 }]
          livenessProbe:
            httpGet: { port: http, path: /metrics }
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { port: http, path: /ready }
            periodSeconds: 3
            timeoutSeconds: 10
          resources: {{ toJson .Values.sync.resources }}
          volumeMounts: [{ name: secrets, mountPath: /consul/secrets, readOnly: true }]
      volumes:
        {{- include "proconsul.secretVolume" (list . (dict "ca.pem" "ca.pem" "sync.token" "sync.token")) | nindent 8 }}
{{- end }}
