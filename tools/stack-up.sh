#!/bin/sh
# Install Sluice in the namespace sluice of the test node, and leave it running. The script is safe to rerun.
# The node has no published images, so a test double replaces Seldon, and Kubeflow is omitted.
# BACKEND=Kubernetes omits the double and Seldon's CRDs.
set -eu
cd "$(dirname "$0")/.."
. helm/kind/backend.sh
PATH=$(tools/node/node path):$PATH
KUBECONFIG=$(tools/node/node up)
export KUBECONFIG

kubectl create namespace sluice --dry-run=client --output yaml | kubectl apply --filename - >/dev/null
if [ "$BACKEND" = SeldonV2 ]; then
    kubectl apply --server-side --filename tests/support/crds --filename tests/support/crds_of_charts >/dev/null
    kubectl apply --namespace sluice --filename tests/e2e/stack/seldon.yaml >/dev/null
    set -- --set seldon.serverConfig.install=true
fi
case $(kubectl get service kubernetes --output 'jsonpath={.spec.clusterIP}') in
    *:*) set -- "$@" --set global.ipv6=true ;;
esac
sh helm/kind/install.sh "--kubeconfig $KUBECONFIG" --set kfp.enabled=false "$@"
