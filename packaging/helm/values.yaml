image:
  # Required in a checkout. A released chart names the released image.
  repository: ""
  # Default: the chart's version.
  tag: ""
  # Names of Secrets with registry credentials.
  pullSecrets: []

# Becomes part of the certificates, so it cannot change after the first installation.
datacenter: dc1

# The name of a Secret that you create. By default, the first installation creates one and keeps it.
existingSecret: ""

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# Merged over settings that meet the "restricted" Pod Security Standard.
# Choose the IDs before the first installation, because the volumes' files keep their owner.
podSecurityContext:
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
# The same for containers.
securityContext: {}
# Leaves the three IDs to OpenShift.
openshift:
  enabled: false

# For servers, gateways and syncers. A constraint without labelSelector counts the pods of the same component.
# If empty, gateways prefer separate nodes.
topologySpreadConstraints: []

# The gateways' Service. Other types than ClusterIP also expose DNS, which needs no token, so prefer externalService.
service:
  type: ClusterIP
  annotations: {}

# A second Service, NAME-external, with only the port of the web UI and the HTTP API.
externalService:
  enabled: false
  # Or NodePort.
  type: LoadBalancer
  # Local keeps the clients' addresses. By default they get a node's address, and share its limits.
  externalTrafficPolicy: ""
  annotations: {}

# For the web UI and the HTTP API.
ingress:
  enabled: false
  className: ""
  annotations: {}
  # Such as { host: registry.example.com }, with optional paths: [{ path: /, pathType: Prefix }].
  hosts: []
  # As in an Ingress. Without TLS, clients send tokens unencrypted.
  tls: []

# These two need the Prometheus Operator. Set the labels by which your Prometheus selects them.
serviceMonitor:
  enabled: false
  labels: {}
  # Default: that of Prometheus.
  interval: ""
prometheusRule:
  enabled: false
  labels: {}

# The Job that precedes `helm upgrade`.
upgradeCheck:
  enabled: true

servers:
  # "required" needs three nodes. "preferred" lets servers share a node, whose failure then stops the cluster.
  antiAffinity: required
  # Kubernetes does not allow changing these after the first installation.
  storage:
    size: 10Gi
    className: ""
  # The storage quota follows the memory limit: 1Gi allows about 180 MiB.
  # With a much smaller CPU request, a server on a busy node can lose its leadership.
  resources:
    requests: { cpu: 250m, memory: 768Mi }
    limits: { memory: 1Gi }
  # Agent settings, as in a JSON configuration file. They are stored in a ConfigMap.
  config: {}
  # Sources of environment variables, such as a Secret with S3 credentials.
  envFrom: []

gateway:
  replicas: 2
  # HTTPS on port 8501. If false, HTTP on port 8500, which sends tokens unencrypted.
  tls: true
  # Added to the gateways' certificate, also by an upgrade.
  extraDnsNames: []
  extraIpAddresses: []
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 512Mi }
  # Gateway settings, such as GATEWAY_ACCESS_LOG: json.
  env: {}
  # Sources of further settings, such as a Secret with REDIS_URL. With any, the chart sets no NODE_OPTIONS:
  # for 20,000 watches, set it to --max-old-space-size-percentage=70 yourself.
  envFrom: []

sync:
  enabled: false
  # Required with the syncer: a name that no other Kubernetes cluster in this registry has.
  cluster: ""
  # Also syncs Services without the consul.hashicorp.com/service-sync annotation.
  all: false
  envFrom: []
  resources:
    requests: { cpu: 50m, memory: 128Mi }
    limits: { memory: 512Mi }
