# shellcheck shell=bash
# The control plane's network namespace has a link to this machine and no access beyond it. A single
# node shares it. With several nodes, each has its own, and the control plane's routes between them.

in_node() { # in_node COMMAND...: unlike `ip netns exec` it keeps the mounts, so cgroups stay visible
  nsenter --net="/run/netns/$NAMESPACE" "$@"
}

in_router() { # in_router COMMAND...: run it in the control plane's namespace
  nsenter --net="/run/netns/$CLUSTER" "$@"
}

network() {
  network_is_whole && return
  on_each_node stop_node # their pods are lost with a partial network, as after a crash
  remove_network
  refuse_taken_addresses
  create_namespace
  ip link add "$CLUSTER" type veth peer name eth0 netns "$CLUSTER"
  ip link set "$CLUSTER" alias "$SLUICE_NODE_HOME" up
  ip address add "$HOST_IP/30" dev "$CLUSTER"
  in_router ip address add "$API_IP/30" dev eth0
  in_router ip link set eth0 up
  # the host has no route to pods
  is_single_node ||
    in_router iptables --wait -t nat -A POSTROUTING -s "$ALL_PODS_CIDR" -o eth0 -j MASQUERADE
  in_router ip route add default via "$HOST_IP"
  [ -z "${SLUICE_NODE_IPV6:-}" ] || add_ipv6
}

add_ipv6() { # the host has no such address, so it reaches only the API server, over IPv4
  in_router sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0
  in_router ip address add "$ADVERTISED_IP/128" dev eth0 nodad
  in_router ip route add "$SERVICE_CIDR" dev eth0
}

create_namespace() {
  ip netns add "$NAMESPACE"
  in_node ip link set lo up
  in_node sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.route_localnet=1
}

create_node_network() { # link one of several nodes to the router; the link has the node's name there
  remove_node_network
  create_namespace
  in_router ip link add "$NODE_NAME" type veth peer name eth0 netns "$NAMESPACE"
  in_router ip address add "$API_IP" peer "$NODE_IP" dev "$NODE_NAME"
  in_router ip link set "$NODE_NAME" up
  in_router ip route add "$POD_CIDR" via "$NODE_IP"
  ip route replace "$NODE_IP" via "$API_IP"
  in_node ip address add "$NODE_IP" peer "$API_IP" dev eth0
  in_node ip link set eth0 up
  in_node ip route add default via "$API_IP"
}

confine() { # never forward traffic from the cluster, regardless of other forwarding rules
  iptables --wait -C FORWARD -i "$CLUSTER" -j DROP 2>/dev/null ||
    iptables --wait -I FORWARD -i "$CLUSTER" -j DROP
}

network_is_whole() {
  ip -4 -oneline address show dev "$CLUSTER" up 2>/dev/null | grep -F " $HOST_IP/30 " >/dev/null &&
    in_router ip -4 -oneline address show dev eth0 up 2>/dev/null | grep -F " $API_IP/30 " >/dev/null &&
    in_router ip route show default 2>/dev/null | grep -F "via $HOST_IP " >/dev/null
}

node_network_is_whole() {
  in_router ip route show "$POD_CIDR" 2>/dev/null | grep -F "via $NODE_IP " >/dev/null &&
    ip route show "$NODE_IP" | grep -F "via $API_IP " >/dev/null &&
    in_node ip route show default 2>/dev/null | grep -F "via $API_IP " >/dev/null
}

refuse_taken_addresses() {
  local route
  route=$(ip -4 route show root "${SUBNET%/*}/27")
  [ -z "$route" ] || fail "the addresses $SUBNET are taken on this machine ($route):" \
    "free them, or set SLUICE_NODE_SUBNET"
}

remove_node_network() {
  in_router ip link delete "$NODE_NAME" 2>/dev/null || true
  ip netns delete "$NAMESPACE" 2>/dev/null || true
  rm -f "$RUN/disconnected"
}

remove_network() {
  is_single_node || on_each_node remove_node_network
  ip link delete "$CLUSTER" 2>/dev/null || true
  ip netns delete "$CLUSTER" 2>/dev/null || true
  while iptables --wait -D FORWARD -i "$CLUSTER" -j DROP 2>/dev/null; do :; done
}
