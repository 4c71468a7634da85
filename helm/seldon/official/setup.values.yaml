# Values for Seldon's chart seldon-core-v2-setup 2.6.0: a cluster-wide operator, and the ServerConfig `mlserver` with
# Sluice's image, which `isolation: Server` uses to create model servers.
controller:
  clusterwide: true
services:
  defaultServiceType: ClusterIP
# Otherwise, the scheduler and agents keep looking for a collector. To get traces, enable this and set `endpoint`.
opentelemetry:
  disable: true
# Used by 2.10, which would otherwise remove a Server's unused Pods. Sluice never requests more replicas than there are Pods.
autoscaling:
  autoscalingServerEnabled: false
serverConfig:
  securityContext:
    fsGroup: 65532
    runAsUser: 65532
    runAsGroup: 65532
    runAsNonRoot: true
  # Seldon's chart uses each `memory` as both the request and the limit.
  agent:
    # The agent buffers whole request bodies, which takes about 256 MiB for each concurrent request of 64 MiB.
    resources: {cpu: 200m, memory: 1Gi}
  rclone:
    # Two concurrent downloads of a 120 MiB package take 84 MiB. The CPU request is rclone's share of a busy node.
    resources: {cpu: 100m, memory: 256Mi}
  mlserver:
    image:
      registry: docker.io/library
      repository: sluice-serving
      tag: 0.5.0
      pullPolicy: IfNotPresent
    serverCapabilities: sluice
    # Used by 2.10. One process serves all models.
    parallel_workers: 0
