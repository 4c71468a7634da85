# shellcheck shell=bash
# The components that run pods: containerd, controllers, scheduler, kubelet, kube-proxy and add-ons.

workers() {
  on_each_node start_containerd
  scratch_images
  share_images
  start kube-controller-manager "$BIN/kube-controller-manager" --leader-elect=false \
    --kubeconfig "$STATE/controller-manager.kubeconfig" --use-service-account-credentials \
    --root-ca-file "$PKI/ca.crt" --service-account-private-key-file "$PKI/tokens.key" \
    --cluster-signing-cert-file "$PKI/ca.crt" --cluster-signing-key-file "$PKI/ca.key"
  start kube-scheduler "$BIN/kube-scheduler" --leader-elect=false \
    --kubeconfig "$STATE/scheduler.kubeconfig"
  on_each_node start_kubelet
  on_each_node start_proxy kube-proxy
  # the API server calls webhooks through Services, and the host uses NodePorts at the API's address
  is_single_node || start_proxy service-proxy
  addons
  on_each_node wait_for kubelet 90 node_is_ready
}

start_proxy() { # start_proxy NAME
  start "$1" "$BIN/kube-proxy" --kubeconfig "$STATE/proxy.kubeconfig" --proxy-mode iptables \
    --hostname-override "$NODE_NAME" --cluster-cidr "$ALL_PODS_CIDR" --conntrack-max-per-core 0
}

start_containerd() {
  mkdir -p "$NODE_STATE/containerd" "$NODE_STATE/cni"
  write_cni
  write_registries
  write_containerd
  start_with_mounts containerd containerd --config "$NODE_STATE/containerd.toml"
  wait_for containerd 30 containers version
}

containers() { # containers ARGUMENT...: run containerd's client on the pods' containers
  ctr --address "$RUN/containerd.sock" --namespace k8s.io "$@"
}

node_is_ready() {
  kubectl wait --for=condition=Ready "node/$NODE_NAME" --timeout=1s
}

addons() {
  local manifest DNS_REPLICAS=2
  ! is_single_node || DNS_REPLICAS=1
  for manifest in "$NODE_SOURCE"/manifests/*.yaml; do
    filled_in "$manifest" | kubectl apply -f - >/dev/null
  done
}

filled_in() { # filled_in MANIFEST: replace each @NAME@ with its value from settings.sh
  sed "s#@VOLUMES@#$STATE/volumes#; s#@DNS_IP@#$DNS_IP#; s#@DNS_IMAGE@#$DNS_IMAGE#
    s#@STORAGE_IMAGE@#$STORAGE_IMAGE#; s#@BUSYBOX_IMAGE@#$BUSYBOX_IMAGE#
    s#\"@DNS_REPLICAS@\"#${DNS_REPLICAS:-1}#" "$1"
}

start_kubelet() {
  echo 'options ndots:1' >"$NODE_STATE/resolv.conf" # no nameserver, so external names do not resolve
  make_cgroups
  write_kubelet
  start_with_mounts kubelet "$BIN/kubelet" --config "$NODE_STATE/kubelet.yaml" \
    --hostname-override "$NODE_NAME" --kubeconfig "$STATE/$KUBELET.kubeconfig" \
    --node-ip "$NODE_IP" --root-dir "$NODE_STATE/kubelet"
}

write_cni() { # pods keep their addresses between nodes, so only a single node masquerades
  local masquerade=false
  ! is_single_node || masquerade=true
  rm -f "$NODE_STATE"/cni/*.conflist # containerd reads only the first
  # unlike a bridge, routed links reach Services without the kernel module br_netfilter
  cat >"$NODE_STATE/cni/10-pods.conflist" <<JSON
{"cniVersion": "0.4.0", "name": "$CLUSTER", "plugins": [
  {"type": "ptp", "ipMasq": $masquerade,
   "ipam": {"type": "host-local", "dataDir": "$NODE_STATE/leases",
            "ranges": [[{"subnet": "$POD_CIDR"}]], "routes": [{"dst": "$EVERYWHERE"}]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
JSON
}

write_registries() { # no registry can resolve or pull, so a missing image fails without any request
  mkdir -p "$NODE_STATE/registries/_default"
  cat >"$NODE_STATE/registries/_default/hosts.toml" <<TOML
server = "https://never-contacted.invalid" # without a server, containerd ignores the capabilities
capabilities = ["push"]
[host]
TOML
}

write_containerd() {
  cat >"$NODE_STATE/containerd.toml" <<TOML
version = 2
root = "$NODE_STATE/containerd/root"
state = "$RUN/containerd"
[grpc]
  address = "$RUN/containerd.sock"
[plugins."io.containerd.internal.v1.opt"]
  path = "$NODE_STATE/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "$PAUSE_IMAGE"
  restrict_oom_score_adj = true
  netns_mounts_under_state_dir = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "$NODE_STATE/cni"
  [plugins."io.containerd.grpc.v1.cri".registry]
    config_path = "$NODE_STATE/registries"
TOML
}

write_kubelet() { # images are never garbage-collected, because they cannot be pulled again
  cat >"$NODE_STATE/kubelet.yaml" <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: false}, webhook: {enabled: true}, x509: {clientCAFile: $PKI/ca.crt}}
authorization: {mode: Webhook}
tlsCertFile: $PKI/$KUBELET.crt
tlsPrivateKeyFile: $PKI/$KUBELET.key
cgroupDriver: cgroupfs
cgroupRoot: /$CGROUP
failCgroupV1: false
failSwapOn: false
containerRuntimeEndpoint: unix://$RUN/containerd.sock
clusterDNS: [$DNS_IP]
clusterDomain: cluster.local
resolvConf: $NODE_STATE/resolv.conf
podLogsDir: $NODE_STATE/pod-logs
volumePluginDir: $NODE_STATE/volume-plugins
maxPods: 110
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 200Mi, nodefs.available: 1%, imagefs.available: 1%}
YAML
}
