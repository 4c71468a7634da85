# shellcheck shell=bash
# Installs Kubernetes and Helm from conda-forge when micromamba is in PATH. This takes seconds, and
# compiling them takes minutes. The minor version of Kubernetes must match modules/kubernetes.

CONDA_PACKAGES=(kubernetes-{server,node,client}"=1.34.3" "kubernetes-helm=3.19.0")

install_prebuilt() { # install_prebuilt PROGRAM: fails if the program must be compiled instead
  [[ $1 == kube* || $1 == helm ]] && command -v micromamba >/dev/null || return 1
  local key="conda-forge ${CONDA_PACKAGES[*]}" prefix=$BIN/../conda
  is_built "$1" "$key" && return
  (flock 8 && create_environment "$prefix" "$key") 8>"$BIN/.conda.lock" || return 1
  rm -f "$BIN/.$1.key"
  ln -f "$prefix/bin/$1" "$BIN/$1" && printf '%s' "$key" >"$BIN/.$1.key"
}

create_environment() { # create_environment PREFIX KEY
  [ "$(cat "$1/.key" 2>/dev/null)" != "$2" ] || return 0
  say "installing ${CONDA_PACKAGES[*]} from conda-forge"
  rm -rf "$1"
  if ! micromamba create --yes --quiet --prefix "$1" --override-channels --channel conda-forge \
    "${CONDA_PACKAGES[@]}" >&2; then
    say "micromamba failed; compiling from Go modules instead"
    return 1
  fi
  printf '%s' "$2" >"$1/.key"
}
