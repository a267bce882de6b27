{{- /*
Creates the Secret unless it exists, renews its certificates, and adds missing names to the gateways'. The Secret is not
part of the release, so it outlives it, as the volumes do.
*/}}
{{- $hasExtraNames := include "proconsul.certificateFlags" . }}
{{- if not .Values.existingSecret }}
{{- $name := printf "%s-init" (include "proconsul.name" .) }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := include "proconsul.metadata" (list . $name "init" (merge (dict "helm.sh/hook-weight" "-1") $hook)) }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules:
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
  - { apiGroups: [""], resources: [secrets], resourceNames: [{{ include "proconsul.name" . }}], verbs: [get, patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }]
---
{{- /* `kubectl apply` keeps the Job and cannot change it, so the name follows the pod. */}}
{{- $pod := include "proconsul.initPod" . }}
apiVersion: batch/v1
kind: Job
metadata: {{ include "proconsul.metadata" (list . (printf "%s-%s" $name (sha256sum $pod | trunc 8)) "init" $hook) }}
spec:
  backoffLimit: 3
  template: {{- $pod | nindent 4 }}
{{- else if $hasExtraNames }}
{{- fail "the chart does not change an existingSecret; pass the certificate's extra names to kubernetes-secret.ts instead" }}
{{- end }}

{{- define "proconsul.initPod" -}}
metadata: {{ include "proconsul.podMetadata" (list . "init") }}
spec:
  {{- include "proconsul.pod" . | nindent 2 }}
  serviceAccountName: {{ include "proconsul.name" . }}-init
  restartPolicy: Never
  containers:
    - name: init
      {{- include "proconsul.container" . | nindent 6 }}
      args:
        - node
        - kubernetes-secret.ts
        - --create
        - --name={{ include "proconsul.name" . }}
        - --namespace={{ .Release.Namespace }}
        - --datacenter={{ .Values.datacenter }}
        {{- include "proconsul.certificateFlags" . | indent 8 }}
      env: [{ name: NODE_EXTRA_CA_CERTS, value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt }]
      resources: { requests: { cpu: 50m, memory: 128Mi }, limits: { memory: 512Mi } }
      volumeMounts: [{ name: secrets, mountPath: /consul/secrets }]
  volumes: [{ name: secrets, emptyDir: { medium: Memory } }]
{{- end }}
