global: { team: platform }
proconsul:
  enabled: true
  image: { repository: registry.example/proconsul }
  priorityClassName: important
  podAnnotations: { example.com/owner: "R&D: {{ platform }}" }
  podLabels: { team: platform }
  podSecurityContext: { runAsUser: 4000, runAsGroup: null, fsGroup: 5000 }
  securityContext: { runAsNonRoot: true }
  topologySpreadConstraints:
    - { maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway }
  service: { type: NodePort, annotations: { example.com/internal: "true" } }
  servers:
    antiAffinity: preferred
  gateway:
    replicas: 1
    extraDnsNames: ["*.example.com"]
    envFrom: [{ secretRef: { name: settings } }]
