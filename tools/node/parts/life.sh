# shellcheck shell=bash
# The cluster's lifecycle: up, down and status.

CONTROL_PLANE_PROCESSES=(etcd kube-apiserver kube-controller-manager kube-scheduler)
NODE_PROCESSES=(containerd kubelet kube-proxy)

LONGEST_RUN=80 # a socket path can have 107 characters, and some sockets are in subfolders

up() { # up [--control-plane | --nodes N]: start what is stopped, and print the administrator's kubeconfig
  local given=$* scope=node
  check_socket_folder "$RUN"
  refuse_other_kubernetes
  [ -z "${SLUICE_NODE_IPV6:-}" ] || check_ipv6 "$given"
  [ "$given" != --control-plane ] || scope=control-plane
  [ "$scope" = control-plane ] || need_packages "${WORKER_PACKAGES[@]}"
  need_packages "${NETWORK_PACKAGES[@]}"
  build "$scope"
  refuse_foreign_cluster
  [[ $given != --nodes* ]] || resize "${given#--nodes?}"
  save_settings
  mkdir -p "$RUN" "$LOG"
  identities
  network
  confine
  control_plane
  forget_old_nodes
  if [ "$scope" = node ]; then
    on_each_node prepare_node
    workers
  fi
  echo "$STATE/admin.kubeconfig"
}

check_socket_folder() { # check_socket_folder FOLDER
  [ ${#1} -le "$LONGEST_RUN" ] || fail "$1 is too long for the socket paths in it:" \
    "set SLUICE_NODE_HOME to a shorter folder"
}

prepare_node() { # create the node's namespaces; if one is damaged, the node restarts with its pods
  mkdir -p "$RUN" "$LOG"
  if ! runs mounts || ! { is_single_node || node_network_is_whole; }; then
    stop_node
    is_single_node || create_node_network
    create_mounts
  fi
  is_single_node || allow_traffic
}

down() { # down [--wipe]: stop and unmount everything; --wipe also deletes the data
  local name
  refuse_foreign_cluster
  for name in service-proxy kube-scheduler kube-controller-manager; do
    stop "$name"
  done
  on_each_node stop_node
  stop kube-apiserver
  stop etcd
  unmount_below "$STATE"
  unmount_below "$IMAGES" # buildah 1.28 does not unmount the stages that a RUN has used
  remove_network
  if [ "${1:-}" = --wipe ]; then
    wipe
  fi
}

stop_node() {
  stop kube-proxy
  stop kubelet
  stop_pods
  stop containerd
  kill_process mounts
  rm -f "$RUN/killed"
}

stop_pods() { # including pods whose containerd has died
  kill_pods
  local shim
  for shim in $(shims); do
    kill -9 "$shim" 2>/dev/null || true
  done
  remove_cgroups
}

shims() { # print the PIDs of containerd's per-pod shims, identified by our socket
  local process arguments
  for process in /proc/[0-9]*; do
    mapfile -d '' -t arguments 2>/dev/null <"$process/cmdline" || continue
    if [[ "${arguments[0]:-}" == *containerd-shim* && " ${arguments[*]} " == *" $RUN/containerd.sock "* ]]; then
      basename "$process"
    fi
  done
}

unmount_below() { # unmount_below FOLDER: inner mounts first
  awk -v folder="$1/" 'index($2, folder) == 1 {print $2}' /proc/mounts | sort -r | xargs -r umount -l
}

wipe() {
  [ -e "$STATE" ] || return 0
  [ -f "$STATE/lock" ] || fail "$STATE was not created by this program: remove it manually"
  rm -rf "$STATE"
}

status() { # status: print each process's state; fails unless all are running and connected
  local failed=0 prefix='' names=("${CONTROL_PLANE_PROCESSES[@]}")
  is_single_node || names+=(service-proxy)
  report_processes "${names[@]}"
  on_each_node report_node
  return $failed
}

report_node() { # sets `failed` of `status`
  is_single_node || prefix="$NODE_NAME: "
  if [ -f "$RUN/killed" ]; then
    echo "${prefix}was killed; restart it with 'node up'"
  elif [ -f "$RUN/disconnected" ]; then
    echo "${prefix}is disconnected; undo this with 'node reconnect $NODE_NAME'"
    failed=1
  fi
  report_processes "${NODE_PROCESSES[@]}"
}

report_processes() { # report_processes NAME...: sets `failed` of `status`
  local name pid
  for name in "$@"; do
    if pid=$(pid_of "$name"); then
      echo "$prefix$name runs as process $pid"
    else
      echo "$prefix$name does not run$(died_hint "$name")"
      failed=1
    fi
  done
}

died_hint() { # died_hint NAME: print a hint if the process exited unexpectedly
  [ ! -f "$RUN/$1.pid" ] || echo ", though it was started: see $LOG/$1.log"
}
