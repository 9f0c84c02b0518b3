#!/usr/bin/env bash
# Runs rustc, and optimizes less of the code that mostly waits. `.ci/run` sets it as RUSTC_WORKSPACE_WRAPPER.
#
# CI compiles every crate of the workspace for one run of the tests, where optimizing these takes longer than it saves.
# Cargo keeps a workspace wrapper's output apart, so other builds never reuse it.
set -eu

case " $* " in
    *" --test "*) exec "$@" ;; # rustc-wrapper.sh decides
    *" opt-level="[123]" "*) ;;
    *) exec "$@" ;;
esac

case ${CARGO_PKG_NAME:-} in
    alerts | authoring | bench | cli | client | crd | dragnet | feeds | operator | outbound | router | site | sql | web)
        exec "$@" -C opt-level=0
        ;;
    admission | auth | dataset | discovery | enrichment | formats | kv-server | local-scan | orchestrator | protocol | scan-worker | \
        service | shadow | store | telemetry)
        exec "$@" -C opt-level=1 -C codegen-units=16
        ;;
    *) exec "$@" ;;
esac
