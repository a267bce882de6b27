# Gives the Secret's sync.token the syncer's policy. Can run again, and waits for a new cluster's first leader.
name=k8s-sync-{{ .Values.sync.cluster }}
rules='node "'$name'" { policy = "write" }
key "proconsul/sync/kubernetes/{{ .Values.sync.cluster }}" { policy = "write" }
session_prefix "" { policy = "write" }
service_prefix "" { policy = "write" }'
token=/consul/secrets/sync.token

grant() {
  if proconsul acl policy read -name=kubernetes-sync >/dev/null 2>&1; then verb=update; else verb=create; fi
  proconsul acl policy $verb -name=kubernetes-sync -rules="$rules" || return
  # Both commands print the token, which must stay out of the log.
  proconsul acl token read -self -token-file=$token >/dev/null 2>&1 ||
    proconsul acl token create -description='Kubernetes sync' -policy-name=kubernetes-sync -secret="$(cat $token)" >/dev/null
}

for _ in $(seq 200); do
  grant && exit
  sleep 3
done
exit 1
