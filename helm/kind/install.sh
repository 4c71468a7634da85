#!/bin/sh
# install.sh FLAGS [HELM_OPTION...]: install the single-machine profile in the current cluster, wait until it works,
# and print the next commands. FLAGS select that cluster in the printed commands.
set -eu
cd "$(dirname "$0")/../.."
flags="-n sluice $1"
shift
sluice=${SLUICE:-.venv/bin/sluice}
command -v "$sluice" >/dev/null || {
    echo "$0: $sluice is missing, so the installation cannot be checked; run 'make kind-up', or set SLUICE to the CLI" >&2
    exit 1
}

# Helm warns about each symbolic link in the checkout, so its output is shown only after a failure.
echo "installing the Helm release sluice"
output=$(helm upgrade --install sluice helm/sluice --namespace sluice --values helm/sluice/values-kind.yaml \
    --create-namespace --set global.missingStorageClass=Fail "$@" 2>&1) || {
    echo "$output" | grep -v 'found symbolic link' >&2
    exit 1
}
# Helm's --wait would miss Seldon's scheduler and model servers, which Seldon's operator creates later.
"$sluice" doctor --namespace sluice --wait 20m --only release --only storage --only seldon
cat <<TEXT

Sluice is running. Next:

  $sluice demo $flags
      train four models on flight data, and watch a promotion and two rollbacks
  $sluice open $flags
      open the web pages of MLflow, Prometheus and, if it is installed, Kubeflow
TEXT
