# shellcheck shell=bash disable=SC2034 # read by the other parts
# Paths and addresses of the cluster. This file only sets variables.

SLUICE_NODE_HOME=$(realpath -m "${SLUICE_NODE_HOME:-$HOME/.cache/sluice/node}")
MODULES=$NODE_SOURCE/modules
IMAGES=$SLUICE_NODE_HOME/images # buildah's image store
STATE=$SLUICE_NODE_HOME/state   # everything that `down --wipe` deletes
RUN=$STATE/run
PKI=$STATE/pki
LOG=$STATE/log

# A cluster keeps the version of Kubernetes that was selected for it until it is wiped.
PINNED_KUBERNETES=$(sed -n 's#^require k8s.io/kubernetes ##p' "$MODULES/kubernetes/go.mod")
SAVED_KUBERNETES=$PINNED_KUBERNETES
[ ! -s "$STATE/kubernetes" ] || read -r SAVED_KUBERNETES <"$STATE/kubernetes"
KUBERNETES_VERSION=${SLUICE_NODE_KUBERNETES:-$SAVED_KUBERNETES}
BIN=$SLUICE_NODE_HOME/${KUBERNETES_VERSION%.*}/bin # by minor version: patch versions differ by source

# A home remembers its name and subnet, so that SLUICE_NODE_HOME alone selects a cluster.
SAVED_NAME=sluice-node
SAVED_SUBNET=192.168.254.0/24
[ ! -s "$SLUICE_NODE_HOME/cluster" ] || read -r SAVED_NAME SAVED_SUBNET <"$SLUICE_NODE_HOME/cluster"
CLUSTER=${SLUICE_NODE_NAME:-$SAVED_NAME} # names the control plane's network namespace and its link
SUBNET=${SLUICE_NODE_SUBNET:-$SAVED_SUBNET}
HOST_IP=${SUBNET%.*}.1
API_IP=${SUBNET%.*}.2
API=https://$API_IP:6443
ALL_PODS_CIDR=10.244.0.0/16
SERVICE_CIDR=10.96.0.0/16
KUBERNETES_IP=10.96.0.1
DNS_IP=10.96.0.10
ADVERTISED_IP=$API_IP # where pods find the API server
EVERYWHERE=0.0.0.0/0

# With SLUICE_NODE_IPV6=true, pods and Services have only IPv6. A cluster keeps this until it is wiped.
[ "${SLUICE_NODE_IPV6:-}" != false ] || SLUICE_NODE_IPV6=
[ ! -e "$STATE/ipv6" ] || SLUICE_NODE_IPV6=true
if [ -n "${SLUICE_NODE_IPV6:-}" ]; then
  ALL_PODS_CIDR=fd00:244::/64 SERVICE_CIDR=fd00:96::/112
  KUBERNETES_IP=fd00:96::1 DNS_IP=fd00:96::a ADVERTISED_IP=fd00:254::2 EVERYWHERE=::/0
fi

# A single node shares the control plane's namespace. For other nodes, `on_node` overrides these
# variables, and also RUN and LOG.
NODE_NAME=node
NODE_STATE=$STATE
NODE_IP=$ADVERTISED_IP
NAMESPACE=$CLUSTER
POD_CIDR=10.244.0.0/24
CGROUP=$CLUSTER # the parent cgroup of the node's pods
KUBELET=kubelet # names the kubelet's certificate and kubeconfig

# the tags that the add-on manifests use for the images built here
PAUSE_IMAGE=registry.k8s.io/pause:3.10
DNS_IMAGE=registry.k8s.io/coredns/coredns:v1.12.1
STORAGE_IMAGE=docker.io/rancher/local-path-provisioner:v0.0.30
BUSYBOX_IMAGE=docker.io/library/busybox:1.35
BASE_IMAGE=docker.io/library/python:3.11-slim-bookworm
