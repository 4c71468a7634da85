# For a namespace with Istio sidecars and strict mutual TLS. Prometheus and the operator call these read-only ports by
# Pod address, in plain HTTP. Predictions and labels stay in the mesh.
operator:
  pod:
    annotations: {traffic.sidecar.istio.io/excludeInboundPorts: "8080"}
seldon:
  pod:
    annotations: {traffic.sidecar.istio.io/excludeInboundPorts: "8082,9003"}
  relay:
    images:
      pod:
        annotations: {traffic.sidecar.istio.io/excludeInboundPorts: "29082"}
