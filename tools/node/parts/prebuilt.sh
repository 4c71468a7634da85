# shellcheck shell=bash
# Installs Kubernetes and Helm from conda-forge when micromamba is in PATH. This takes seconds, and
# compiling them takes minutes. The minor version of Kubernetes must match modules/kubernetes.

CONDA_PACKAGES=(kubernetes-{server,node,client}"=1.34.3" "kubernetes-helm=3.19.0")
CONDA_FAILED=false

install_prebuilt() { # install_prebuilt PROGRAM: fails if the program must be compiled instead
  [[ $1 == kube* || $1 == helm ]] || return 1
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
