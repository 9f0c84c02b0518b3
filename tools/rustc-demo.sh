#!/usr/bin/env bash
# Runs rustc, and optimizes only the crates that scan files. `make demo` sets it as RUSTC_WORKSPACE_WRAPPER.
#
# The other crates do little work in the demo, but optimizing them takes several minutes. Cargo stores a workspace
# wrapper's output separately, so other builds never reuse it. Dependencies are not affected, and are shared.
set -eu

case " $* " in
    *" opt-level="[123]" "*) ;;
    *) exec "$@" ;;
esac

case ${CARGO_PKG_NAME:-} in
    archive | content-index | corpus | engine | findings | local-scan | prefilter | resp | rules | scanner | shard | store | types)
        exec "$@"
        ;;
    scan-worker) exec "$@" -C opt-level=1 -C codegen-units=16 ;;
    *) exec "$@" -C opt-level=0 -C codegen-units=16 ;;
esac
