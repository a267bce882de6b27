{{- /* Stops an upgrade before the first server, if another is down or the new image cannot follow the running version. */}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "proconsul.name" . }}-upgrade-check
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    {{- $script := "for try in 1 2 3 4 5 6 7 8 9 10; do proconsul upgrade check && exit; sleep 2; done; exit 1" }}
    {{- include "proconsul.adminPod" (list . "upgrade-check" $script dict) | nindent 4 }}
