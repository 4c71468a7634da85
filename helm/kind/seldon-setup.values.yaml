# Add to ../seldon/official/setup.values.yaml to reduce resource requests for a single machine.
# Each `memory` is also the limit, so the agent and rclone keep the values of that file.
scheduler:
  resources: {cpu: 50m, memory: 256Mi, storage: 1Gi}
envoy:
  resources: {cpu: 50m, memory: 128Mi}
controller:
  resources: {cpu: 10m, memory: 64Mi}
serverConfig:
  agent:
    resources: {cpu: 100m, memory: 1Gi}
  rclone:
    resources: {cpu: 100m, memory: 256Mi}
  mlserver:
    resources: {cpu: 100m, memory: 512Mi}
