#!/usr/bin/env bash
# Runs rustc, and optimizes test executables less. The Makefile sets it as RUSTC_WRAPPER.
#
# Tests use the release profile, so that they share dependencies with the programs and run the real binaries. Optimizing
# the test code itself takes far longer than it saves, and a Cargo profile cannot tell it from the library under test.
# It needs bash, because dash drops variables such as CARGO_BIN_EXE_kv-server from the environment.
set -eu

case " $* " in
    *" --test "*) ;;
    *) exec "$@" ;;
esac

# The tests of these packages are slow to optimize and mostly wait. Property tests and simulations, including those of
# the orchestrator's library, spend their time in the test executable and need some optimization.
case ${CARGO_PKG_NAME:-}/${CARGO_CRATE_NAME:-} in
    admission/* | alerts/* | auth/* | authoring/* | bench/* | cli/* | client/* | crd/* | dataset/* | discovery/* | dragnet/* | \
        enrichment/* | feeds/* | formats/* | kv-server/* | operator/* | orchestrator/it | outbound/* | protocol/* | \
        router/* | scan-worker/* | service/* | shadow/* | site/* | sql/* | store/* | telemetry/* | web/*)
        exec "$@" -C opt-level=0 -C codegen-units=16
        ;;
    charts/* | e2e/* | testcluster/* | xtask/*) exec "$@" ;; # not optimized by their profile
    scheduling/*) exec "$@" ;;                               # runs twice as long at level 1
    *) exec "$@" -C opt-level=1 -C codegen-units=16 ;;
esac
