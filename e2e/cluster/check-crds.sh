#!/usr/bin/env bash
# Checks that other versions of Kubernetes than the test cluster's accept the CRDs. Each version has its own CEL
# functions and its own estimates of their cost.
#
#   check-crds.sh oldest [DIR]    applies them to an API server of the oldest version in the chart's kubeVersion
#   check-crds.sh newest [DIR]    runs the validation of the version in crd-validator/go.mod; needs Go
#
# DIR has the CRDs. Default: crds
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
tools=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/tools
crds=$(realpath "${2:-$here/../../crds}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

fail() { printf 'check-crds: %s\n' "$*" >&2; exit 1; }

oldest() {
    local programs=$tools/conda/oldest-kubernetes/bin version kubeconfig input status=0
    [[ -x $programs/kube-apiserver ]] || fail "the API server is not installed; run tools/setup.sh check"
    version=$("$programs/kube-apiserver" --version)
    coproc server { KUBERNETES_PROGRAMS=$programs "$here/api-server.sh" "$work"; }
    input=${server[1]}
    read -r kubeconfig <&"${server[0]}" || fail "the API server of $version failed to start"
    "$programs/kubectl" --kubeconfig "$kubeconfig" --cache-dir "$work/cache" apply --server-side --filename "$crds" \
        >/dev/null || status=$?
    # The server stops when its input ends.
    exec {input}>&-
    wait
    ((status == 0)) || fail "$version rejects the CRDs"
    echo "$version accepts the CRDs"
}

newest() {
    local version
    version=$(sed -n 's/.*k8s.io\/apiextensions-apiserver v0\.\([0-9.]*\).*/Kubernetes v1.\1/p' "$here/crd-validator/go.mod")
    PATH=$PATH:/usr/local/go/bin
    command -v go >/dev/null || fail "Go 1.27 or newer is needed: see https://go.dev/doc/install"
    # Compiling takes most of the time, so nothing is optimized.
    GOTOOLCHAIN=${GOTOOLCHAIN:-auto} CGO_ENABLED=0 GOGC=400 go -C "$here/crd-validator" build \
        -buildvcs=false -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags '-s -w' -o "$work/crd-validator"
    "$work/crd-validator" "$crds"/*.yaml || fail "$version rejects the CRDs"
    echo "$version accepts the CRDs"
}

case ${1:-} in
    oldest) oldest ;;
    newest) newest ;;
    *) sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64 ;;
esac
