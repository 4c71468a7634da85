# shellcheck shell=bash
# Builds the programs from Go modules whose versions and digests go.mod and go.sum pin, unless
# prebuilt.sh can install them. A program is rebuilt when its module, its flags or Go has changed.

CONTROL_PLANE=(etcd kube-apiserver kubectl)
NODE_PROGRAMS=("${CONTROL_PLANE[@]}" kube-controller-manager kube-scheduler kubelet kube-proxy
  coredns local-path-provisioner pause)
ALL_PROGRAMS=("${NODE_PROGRAMS[@]}" helm helm4 prometheus promtool)
# software that a platform team runs alongside Sluice; only `make production` and `make governance` need it
ADD_ONS=(network-policies cloudnative-pg cert-manager source-controller kustomize-controller
  helm-controller argo-cd)

build() { # build control-plane|node|all|add-ons|PROGRAM...
  local program programs=("$@")
  case $1 in
    control-plane) programs=("${CONTROL_PLANE[@]}") ;;
    node) programs=("${NODE_PROGRAMS[@]}") ;;
    all) programs=("${ALL_PROGRAMS[@]}") ;;
    add-ons) programs=("${ADD_ONS[@]}") ;;
  esac
  [[ $KUBERNETES_VERSION =~ ^v1\.[0-9]+\.[0-9]+(-[a-z]+\.[0-9]+)?$ ]] ||
    fail "SLUICE_NODE_KUBERNETES is '$KUBERNETES_VERSION': use a release such as $PINNED_KUBERNETES"
  for program in "${programs[@]}"; do
    refuse_unknown "$program"
  done
  mkdir -p "$BIN"
  for program in "${programs[@]}"; do
    install_prebuilt "$program" || build_program "$program"
  done
  [[ " ${programs[*]} " != *" network-policies "* ]] || need_packages ipset
  [ "$1" != add-ons ] || install_add_on_tools
}

refuse_unknown() { # refuse_unknown PROGRAM
  [[ " ${ALL_PROGRAMS[*]} ${ADD_ONS[*]} " == *" $1 "* ]] ||
    fail "there is no program '$1'; there are: ${ALL_PROGRAMS[*]} ${ADD_ONS[*]}"
}

GO_FOLDER=/usr/local/go/bin # where the official Go archive is unpacked

find_go() {
  if ! command -v go >/dev/null && [ -x "$GO_FOLDER/go" ]; then
    PATH=$PATH:$GO_FOLDER
  fi
  command -v go >/dev/null || fail "there is no Go to build the programs with: install Go" \
    "$(sed -n 's/^go //p' "$MODULES/etcd/go.mod") or later and put it on PATH"
}

module_of() { # module_of PROGRAM: folder and package
  case $1 in
    etcd) echo etcd go.etcd.io/etcd/server/v3 ;;
    kube*) echo kubernetes "k8s.io/kubernetes/cmd/$1" ;;
    coredns) echo services ./coredns ;;
    prometheus | promtool) echo services "./$1" ;;
    helm) echo helm helm.sh/helm/v3/cmd/helm ;;
    local-path-provisioner) echo services github.com/rancher/local-path-provisioner ;;
    pause) echo pause . ;;
    cloudnative-pg) echo add-ons github.com/cloudnative-pg/cloudnative-pg/cmd/manager ;;
    *-controller) echo add-ons "github.com/fluxcd/$1" ;;
    argo-cd | cert-manager | network-policies) echo add-ons "./$1" ;;
  esac
}

linker_flags() { # linker_flags MODULE: Kubernetes and Prometheus must know their versions
  local package=k8s.io/component-base/version major minor
  printf '%s' '-s -w'
  if [ "$1" = services ]; then # the module v0.305.0 is the release 3.5.0
    sed -nE 's#.*/prometheus/prometheus v0\.([0-9])0?([0-9]+)(\.[0-9]+).*# -X github.com/prometheus/common/version.Version=\1.\2\3#p' \
      "$MODULES/services/go.mod" | tr -d '\n'
  fi
  if [ "$1" = kubernetes ]; then
    IFS=. read -r major minor _ <<<"${KUBERNETES_VERSION#v}"
    printf ' -X %s' "$package.gitVersion=$KUBERNETES_VERSION" "$package.gitMajor=$major" \
      "$package.gitMinor=$minor"
  fi
}

build_program() { # build_program PROGRAM
  local program=$1 where module package key
  find_go
  where=$(module_of "$program")
  read -r module package <<<"$where"
  [ "$module" != kubernetes ] || write_kubernetes_module
  key=$(build_key "$module")
  is_built "$program" "$key" && return
  exec 8>"$BIN/.$program.lock"
  flock 8 # another build of the same program may have just finished
  is_built "$program" "$key" || compile "$program" "$module" "$package" "$key"
  exec 8>&-
}

folder_of() { # folder_of MODULE
  if [[ $1 == kubernetes && $KUBERNETES_VERSION != "$PINNED_KUBERNETES" ]]; then
    echo "${BIN%/bin}/module-$KUBERNETES_VERSION"
  else
    echo "$MODULES/$1"
  fi
}

write_kubernetes_module() { # for a version that is not pinned; Go's checksum database verifies it
  local folder
  folder=$(folder_of kubernetes)
  [ ! -d "$folder" ] || return 0
  say "downloading Kubernetes $KUBERNETES_VERSION"
  rm -rf "$folder.unfinished"
  mkdir "$folder.unfinished"
  (cd "$folder.unfinished" && require_kubernetes) ||
    fail "Kubernetes $KUBERNETES_VERSION could not be downloaded: see above"
  mv "$folder.unfinished" "$folder"
}

require_kubernetes() { # its libraries are folders of its repository, and are published as v0.MINOR.PATCH
  local module=k8s.io/kubernetes@$KUBERNETES_VERSION upstream
  upstream=$(go list -m -f '{{.GoMod}}' "$module") || return
  {
    echo "module sluice.dev/node/kubernetes"
    grep '^go ' "$upstream"
    echo "require ${module/@/ }"
    sed -nE "s#^\s*(\S+) => \./staging/.*#replace \1 => \1 v0.${KUBERNETES_VERSION#v1.}#p" "$upstream"
    sed -n '/^tool (/,/^)/p' "$MODULES/kubernetes/go.mod"
  } >go.mod
  go list -mod=mod -deps tool >/dev/null
}

enter_module() { # enter_module MODULE
  cd "$(folder_of "$1")" || exit
  export GOFLAGS=-gcflags=all=-dwarf=false
  # these carry little load, so build time matters more than inlining
  # the standard library keeps the flags of etcd, so that it is compiled only once
  [ "$1" != services ] || GOFLAGS="'-gcflags=all=-l -dwarf=false' -gcflags=std=-dwarf=false"
  # the add-ons are large, and disabling optimisation speeds up their build
  [ "$1" != add-ons ] || GOFLAGS="'-gcflags=all=-N -l -dwarf=false'"
}

build_key() { # build_key MODULE: hash everything that affects the binary
  (
    shopt -s nullglob
    enter_module "$1"
    go version
    echo "$GOFLAGS"
    linker_flags "$1"
    cat go.* ./*.go ./*/*.go
  ) | sha256sum | cut -c1-64
}

is_built() { # is_built PROGRAM KEY
  [ -x "$BIN/$1" ] && [ "$(cat "$BIN/.$1.key" 2>/dev/null)" = "$2" ]
}

stage_source() { # stage_source PROGRAM: enter a copy of the module, with Prometheus's plugins replaced
  [[ $1 == prom* ]] || return 0
  local upstream=github.com/prometheus/prometheus copy=$BIN/.$1.source
  go mod download "$upstream" || return
  rm -rf "$copy" && cp -R . "$copy" && cd "$copy" && mkdir "$1" &&
    install -m 644 "$(go list -m -f '{{.Dir}}' "$upstream")/cmd/$1"/*.go "$1" &&
    sed -i "s#$upstream/plugins#sluice.dev/node/services/discovery#" "$1"/*.go
}

compile() { # compile PROGRAM MODULE PACKAGE KEY: install the binary atomically
  local unfinished=$BIN/.$1.unfinished
  say "building $1"
  # GOGC: trade compiler memory for build time
  (enter_module "$2" && stage_source "$1" && CGO_ENABLED=0 GOGC=400 go build -mod=readonly \
    -trimpath -buildvcs=false -ldflags "$(linker_flags "$2")" -o "$unfinished" "$3") ||
    fail "$1 could not be built from $(folder_of "$2"): see above"
  rm -f "$BIN/.$1.key"
  mv "$unfinished" "$BIN/$1"
  printf '%s' "$4" >"$BIN/.$1.key"
}
