#!/usr/bin/env bash
# Runs rustc with less optimization for I/O-bound crates. The Makefile's test targets set it as RUSTC_WORKSPACE_WRAPPER.
#
# For a test run, optimizing these crates takes longer than it saves. Cargo stores a workspace wrapper's output
# separately, so other builds never reuse it. Dependencies are not affected, and are shared.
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
