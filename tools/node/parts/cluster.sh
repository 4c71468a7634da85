# shellcheck shell=bash
# The cluster's name, its subnet and its nodes.

check_settings() {
  local byte='(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])'
  [[ $CLUSTER =~ ^[a-z][a-z0-9-]{0,14}$ ]] || fail "SLUICE_NODE_NAME is '$CLUSTER':" \
    "use up to 15 lowercase letters, digits and hyphens, starting with a letter"
  [[ $SUBNET =~ ^($byte\.){3}0/24$ ]] ||
    fail "SLUICE_NODE_SUBNET is '$SUBNET': use a /24 such as 192.168.253.0/24"
  [[ $SUBNET != "${ALL_PODS_CIDR%.*.*}".* && $SUBNET != "${SERVICE_CIDR%.*.*}".* ]] ||
    fail "SLUICE_NODE_SUBNET is '$SUBNET': choose one outside $ALL_PODS_CIDR and $SERVICE_CIDR"
  [ ! -d "$PKI" ] || [ "$CLUSTER $SUBNET" = "$SAVED_NAME $SAVED_SUBNET" ] ||
    fail "$SLUICE_NODE_HOME holds the cluster $SAVED_NAME in $SAVED_SUBNET: set another" \
      "SLUICE_NODE_HOME, or unset SLUICE_NODE_NAME and SLUICE_NODE_SUBNET"
}

refuse_other_kubernetes() {
  [[ ! -d $PKI || $KUBERNETES_VERSION == "$SAVED_KUBERNETES" ]] ||
    fail "the cluster has Kubernetes $SAVED_KUBERNETES: delete it with 'node down --wipe'," \
      "or unset SLUICE_NODE_KUBERNETES"
}

check_ipv6() { # check_ipv6 OPTIONS
  [[ $1 != --nodes* && (! -d $PKI || -e $STATE/ipv6) ]] ||
    fail "SLUICE_NODE_IPV6 needs a new cluster with one node: run 'node down --wipe' and 'node up'"
}

save_settings() {
  echo "$CLUSTER $SUBNET" >"$SLUICE_NODE_HOME/cluster"
  [ "$KUBERNETES_VERSION" = "$PINNED_KUBERNETES" ] || echo "$KUBERNETES_VERSION" >"$STATE/kubernetes"
  [ -z "${SLUICE_NODE_IPV6:-}" ] || touch "$STATE/ipv6"
}

refuse_foreign_cluster() { # the alias of a cluster's link is its home
  local home
  [ -e "/sys/class/net/$CLUSTER" ] || return 0
  home=$(cat "/sys/class/net/$CLUSTER/ifalias")
  [ "$home" != "$SLUICE_NODE_HOME" ] || return 0
  # a link has no alias if `up` was interrupted, or if an earlier version created it
  [ -z "$home" ] && [ -d "$PKI" ] && [ -e "/run/netns/$CLUSTER" ] && return
  fail "the name $CLUSTER is in use by ${home:-a network interface of this machine}:" \
    "set another SLUICE_NODE_NAME and SLUICE_NODE_SUBNET"
}

node_count() {
  cat "$STATE/node-count" 2>/dev/null || echo 1
}

is_single_node() {
  [ "$(node_count)" -eq 1 ]
}

node_names() { # the first node is `node` in a cluster of any size, so it keeps its images and volumes
  echo node
  seq -f 'node-%g' 2 "$(node_count)"
}

# shellcheck disable=SC2034 # the command reads these variables
on_node() { # on_node NODE COMMAND...: run the command with the node's variables
  local NODE_NAME=$1 number=1 NODE_STATE=$STATE CGROUP=$CLUSTER KUBELET=kubelet
  local NAMESPACE=$CLUSTER NODE_IP=$ADVERTISED_IP NODE_SUFFIX=''
  shift
  if [ "$NODE_NAME" != node ]; then
    number=${NODE_NAME#node-} NODE_STATE=$STATE/$NODE_NAME
    CGROUP=$CLUSTER.$NODE_NAME KUBELET=kubelet-$NODE_NAME
  fi
  if ! is_single_node; then
    NAMESPACE=$CLUSTER.$NODE_NAME NODE_IP=${SUBNET%.*}.1$number NODE_SUFFIX=" on $NODE_NAME"
  fi
  local RUN=$NODE_STATE/run LOG=$NODE_STATE/log POD_CIDR=${ALL_PODS_CIDR%.*.*}.$((number - 1)).0/24
  [ -z "${SLUICE_NODE_IPV6:-}" ] || POD_CIDR=$ALL_PODS_CIDR
  "$@"
}

on_each_node() { # on_each_node COMMAND...
  local each
  for each in $(node_names); do
    on_node "$each" "$@"
  done
}

on_named_node() { # on_named_node NODE COMMAND...: for a name that the user gave
  ! is_single_node || fail "this needs several nodes: run 'node up --nodes 3' first"
  [[ $1 != *' '* && " $(node_names | xargs) " == *" $1 "* ]] ||
    fail "there is no node '$1'; there are: $(node_names | xargs)"
  on_node "$@"
}

resize() { # resize COUNT: stop the cluster if the number of nodes changes
  [[ $1 =~ ^[1-9]$ ]] || fail "--nodes is '$1': use a number from 1 to 9"
  [ "$1" -ne "$(node_count)" ] || return 0
  [ "$1" -eq 1 ] || check_socket_folder "$STATE/node-$1/run"
  down
  rm -f "$PKI/kubelet.crt" # it contains the first node's address, which may change
  touch "$STATE/resized"
  echo "$1" >"$STATE/node-count"
}

forget_old_nodes() { # after `resize`, the remaining kubelets register again with their new addresses
  [ -f "$STATE/resized" ] || return 0
  local number claim node
  kubectl delete nodes --all >/dev/null
  for number in $(seq $(($(node_count) + 1)) 9); do
    rm -rf --one-file-system "$STATE/node-$number"
  done
  kubectl get persistentvolumes --no-headers \
    -o 'custom-columns=:.spec.claimRef.name,:.spec.nodeAffinity..values[0]' |
    while read -r claim node; do
      [[ $node != node-[2-9] || ${node#node-} -le $(node_count) ]] ||
        say "warning: the volume of the claim $claim is unavailable until $node is added again"
    done
  rm "$STATE/resized"
}
