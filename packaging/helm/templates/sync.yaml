{{- if .Values.sync.enabled }}
{{- $name := printf "%s-sync" (include "proconsul.name" .) }}
{{- $labels := include "proconsul.labels" (list . "sync") | fromYaml | toJson }}
{{- $cluster := required "set sync.cluster to a name for this Kubernetes cluster" .Values.sync.cluster }}
{{- /* Roles of the whole cluster must differ between namespaces. */}}
{{- $role := printf "%s:%s" .Release.Namespace $name }}
apiVersion: v1
kind: ServiceAccount
metadata: { name: {{ $name }}, labels: {{ $labels }} }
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
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed or run again, so each revision has its own.
  name: {{ $name }}-token-{{ print .Release.Revision $pod | sha256sum | trunc 8 }}
spec:
  backoffLimit: 2
  template: {{- $pod | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: {{ $name }}, labels: {{ $labels }} }
spec:
  # One writes, and one stands by.
  replicas: 2
  selector: { matchLabels: {{ $labels }} }
  template:
    metadata: { labels: {{ $labels }} }
    spec:
      {{- include "proconsul.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      containers:
        - name: sync
          {{- include "proconsul.container" . | nindent 10 }}
          args: [sync, kubernetes, -cluster={{ $cluster }}, -all={{ .Values.sync.all }}, "-listen=:8080"]
          env:
            - { name: CONSUL_HTTP_ADDR, value: {{ include "proconsul.gatewayUrl" . | quote }} }
            - { name: CONSUL_CACERT, value: /consul/secrets/ca.pem }
            - { name: CONSUL_HTTP_TOKEN_FILE, value: /consul/secrets/sync.token }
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
