#!/bin/sh
# Create a kind cluster and install Seldon Core 2 and Sluice in the namespace sluice. The script is safe to rerun after
# a failure, and keeps an existing cluster's data. It requires docker, helm, and kind and kubectl in the versions below.
# KUBEFLOW=false omits Kubeflow Pipelines, and BACKEND=Kubernetes omits Seldon Core. Both are the default on Arm, because
# Kubeflow's metadata store and Seldon have only amd64 images.
set -eu
cd "$(dirname "$0")/../.."
requested_backend=${BACKEND:-}
. helm/kind/backend.sh
kind=0.30.0
kubectl=1.34.4
seldon=2.6.0
charts=https://seldonio.github.io/helm-charts
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' pyproject.toml | head -1)
images="sluice-operator sluice-ledger sluice-mlflow sluice-serving sluice-components"

fail() {
    echo "helm/kind/up.sh: $1" >&2
    exit 1
}

expect() { # expect PROGRAM VERSION WORD...: warn if the command WORD... prints a different version
    program=$1 wanted=$2
    shift 2
    found=$("$@" 2>/dev/null | sed -n 's/.*v\([0-9][0-9.]*[0-9]\).*/\1/p' | head -1)
    [ "$found" = "$wanted" ] ||
        echo "helm/kind/up.sh: warning: found $program ${found:-of unknown version}, but this script expects $wanted" >&2
}

for program in docker kind kubectl helm; do
    command -v "$program" >/dev/null || fail "$program is missing; install it and put it on PATH"
done
expect kind "$kind" kind version
expect kubectl "$kubectl" kubectl version --client
docker info >/dev/null 2>&1 || fail "Docker does not respond; start it, and check that this user may run 'docker info'"
docker buildx version >/dev/null 2>&1 || fail "Docker's Buildx plugin is missing; install docker-buildx or docker-buildx-plugin"
cpus=$(docker info --format '{{.NCPU}}')
[ "${cpus:-3}" -ge 3 ] || fail "Docker has $cpus CPUs, which cannot hold all Pods; give it 4, or use 'make stack-up'"
case $(uname -m) in
    arm64 | aarch64)
        BACKEND=${requested_backend:-Kubernetes}
        . helm/kind/backend.sh
        [ "$BACKEND" != SeldonV2 ] ||
            echo "helm/kind/up.sh: warning: Seldon Core $seldon has only amd64 images, which need emulation here" >&2
        kubeflow=${KUBEFLOW:-false}
        ;;
    *) kubeflow=${KUBEFLOW:-true} ;;
esac
[ "$kubeflow" = true ] || [ "$kubeflow" = false ] || fail "KUBEFLOW is '$kubeflow'; set it to true or false"
needed=2700 # in MiB: the requests of all Pods, including those of kind and one model
[ "$kubeflow" = false ] || needed=$((needed + 1350))
# With `isolation: Auto`, a promoted model and the next candidate each have a Server of their own.
[ "$BACKEND" != SeldonV2 ] || needed=$((needed + 2250 + 2 * 640))
bytes=$(docker info --format '{{.MemTotal}}')
[ -z "$bytes" ] || [ $((bytes >> 20)) -ge $needed ] ||
    fail "Docker has $((bytes >> 20)) MiB of memory, but the Pods request $needed; give it 8 GiB, or 4 GiB with 'make kind-up KUBEFLOW=false BACKEND=Kubernetes'"

if kind get clusters 2>/dev/null | grep -qx sluice; then
    existed=true
    echo "the kind cluster sluice exists; updating it"
    { kind export kubeconfig --name sluice && kubectl get --raw /readyz --request-timeout 20s >/dev/null; } ||
        fail "the cluster sluice does not respond; start it with 'docker start sluice-control-plane', or delete it with 'make kind-down'"
else
    existed=false
    kind create cluster --config helm/kind/cluster.yaml
fi
IMAGE_BUILDER=docker "${MAKE:-make}" images IMAGES="$(echo "$images" | sed 's/sluice-//g')"
for image in $images; do
    kind load docker-image --name sluice "$image:$version"
done
# From here on, use a private kubeconfig, so that switching contexts cannot redirect these commands.
KUBECONFIG=$(mktemp)
export KUBECONFIG
trap 'rm -f "$KUBECONFIG"' EXIT
kind get kubeconfig --name sluice >"$KUBECONFIG"
# kindnet checks each new connection against the NetworkPolicies, and stalls them under its default limits
kubectl patch daemonset kindnet --namespace kube-system \
    --patch '{"spec":{"template":{"spec":{"containers":[{"name":"kindnet-cni","resources":{"limits":null}}]}}}}'
if $existed; then # the tags are unchanged, so Kubernetes would keep the old Pods
    # Seldon's scheduler must keep running, or it would forget the models
    kubectl delete pod --namespace sluice --wait=false \
        --selector 'app.kubernetes.io/part-of=sluice,app.kubernetes.io/name notin (seldon-scheduler,seldon-envoy)'
    kubectl delete pod --namespace sluice --selector seldon-server-name --wait=false
fi
if [ "$BACKEND" = SeldonV2 ]; then
    helm upgrade --install seldon-core-v2-crds seldon-core-v2-crds --repo "$charts" --version "$seldon" \
        --namespace sluice --create-namespace
    helm upgrade --install seldon-core-v2-setup seldon-core-v2-setup --repo "$charts" --version "$seldon" \
        --namespace sluice --values helm/seldon/official/setup.values.yaml \
        --values helm/kind/seldon-setup.values.yaml
fi
sh helm/kind/install.sh "--context kind-sluice" "$@" --set "kfp.enabled=$kubeflow"
