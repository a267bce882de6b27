{{- /* Creates the Secret unless it exists. The Secret is not part of the release, so it outlives it, as the volumes do. */}}
{{- if not .Values.existingSecret }}
{{- $name := printf "%s-init" (include "proconsul.name" .) }}
{{- $hook := dict "helm.sh/hook" "pre-install" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" $name "annotations" (merge (dict "helm.sh/hook-weight" "-1") $hook) }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $metadata }}
rules:
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }]
---
apiVersion: batch/v1
kind: Job
metadata: { name: {{ $name }}, annotations: {{ toJson $hook }} }
spec:
  backoffLimit: 3
  template:
    metadata:
      labels: {{- include "proconsul.labels" (list . "init") | nindent 8 }}
    spec:
      {{- include "proconsul.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: init
          {{- include "proconsul.container" . | nindent 10 }}
          args:
            - node
            - kubernetes-secret.ts
            - --create
            - --name={{ include "proconsul.name" . }}
            - --namespace={{ .Release.Namespace }}
            - --datacenter={{ .Values.datacenter }}
          env: [{ name: NODE_EXTRA_CA_CERTS, value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt }]
          resources: { requests: { cpu: 50m, memory: 128Mi }, limits: { memory: 512Mi } }
          volumeMounts: [{ name: secrets, mountPath: /consul/secrets }]
      volumes: [{ name: secrets, emptyDir: { medium: Memory } }]
{{- end }}
