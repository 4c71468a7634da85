# shellcheck shell=bash
# Installs Kubernetes and Helm from conda-forge when micromamba is in PATH. This takes seconds, and
# compiling them takes minutes. The minor version of Kubernetes must match modules/kubernetes.

CONDA_PACKAGES=(kubernetes-{server,node,client}"=1.34.3" "kubernetes-helm=3.19.0")
CONDA_FAILED=false
HELM4_VERSION=4.2.0

install_prebuilt() { # install_prebuilt PROGRAM: fails if the program must be compiled instead
  [ "$1" != helm4 ] || { install_helm4 && return; }
  [[ $1 == kube* || $1 == helm ]] || return 1
  [[ $1 == helm || $KUBERNETES_VERSION == "$PINNED_KUBERNETES" ]] || return 1
  local key="conda-forge ${CONDA_PACKAGES[*]}" prefix=$BIN/../conda
  is_built "$1" "$key" && return
  command -v micromamba >/dev/null && ! $CONDA_FAILED || return 1
  if ! (flock 8 && create_environment "$prefix" "$key" "$1") 8>"$BIN/.conda.lock"; then
    CONDA_FAILED=true
    return 1
  fi
  rm -f "$BIN/.$1.key"
  ln -f "$prefix/bin/$1" "$BIN/$1" && printf '%s' "$key" >"$BIN/.$1.key"
}

install_helm4() { # chart tests run with both major versions, which need separate environments
  local prefix=$BIN/../helm4 CONDA_PACKAGES=("kubernetes-helm=$HELM4_VERSION")
  is_built helm4 "$HELM4_VERSION" && return
  if ! { command -v micromamba >/dev/null && ! $CONDA_FAILED &&
    (flock 8 && create_environment "$prefix" "$HELM4_VERSION" helm) 8>"$BIN/.conda.lock"; }; then
    find_go
    say "building helm4"
    GOBIN=$(realpath -m "$prefix/bin") CGO_ENABLED=0 go install -trimpath -ldflags '-s -w' \
      "helm.sh/helm/v4/cmd/helm@v$HELM4_VERSION" ||
      fail "Helm $HELM4_VERSION could not be installed from conda-forge or built with Go: see above"
  fi
  ln -f "$prefix/bin/helm" "$BIN/helm4" && printf '%s' "$HELM4_VERSION" >"$BIN/.helm4.key"
}

install_add_on_tools() { # what the add-ons need, and the programs that are not built from Go
  local prefix=$BIN/../add-ons CONDA_PACKAGES=(traefik=3.7.1 redis-server=8.8.0)
  command -v traefik >/dev/null && command -v redis-server >/dev/null && return
  { command -v micromamba >/dev/null &&
    (flock 8 && create_environment "$prefix" "${CONDA_PACKAGES[*]}" traefik) 8>"$BIN/.conda.lock"; } ||
    fail "traefik and redis-server are missing: put them in PATH, or micromamba to install them"
  ln -sf "$(realpath "$prefix")"/bin/{traefik,redis-server} "$BIN"
}

create_environment() { # create_environment PREFIX KEY PROGRAM: call it in a subshell
  [ "$(cat "$1/.key" 2>/dev/null)" = "$2" ] && [ -x "$1/bin/$3" ] && return
  # micromamba can exit with status 0 after Ctrl-C, and bash would then continue
  trap 'trap - INT; kill -INT $BASHPID' INT
  say "installing ${CONDA_PACKAGES[*]} from conda-forge"
  rm -rf "$1"
  if ! micromamba create --yes --quiet --prefix "$1" --override-channels --channel conda-forge \
    "${CONDA_PACKAGES[@]}" >&2 || [ ! -x "$1/bin/$3" ]; then
    say "micromamba failed; compiling from Go modules instead"
    return 1
  fi
  printf '%s' "$2" >"$1/.key"
}
