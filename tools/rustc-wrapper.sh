#!/usr/bin/env bash
# Runs rustc, and turns optimization off for test executables. The Makefile sets it as RUSTC_WRAPPER.
#
# Tests use the release profile, so that they share dependencies with the programs and run the real binaries. Optimizing
# the test code itself takes far longer than it saves, and a Cargo profile cannot tell it from the library under test.
# It needs bash, because dash drops variables such as CARGO_BIN_EXE_kv-server from the environment.
set -eu

case " $* " in
    *" --test "*) ;;
    *) exec "$@" ;;
esac

# Property tests and simulations spend their time in the test executable.
case ${CARGO_PKG_NAME:-}/${CARGO_CRATE_NAME:-} in
    archive/* | engine/* | findings/* | prefilter/* | rules/* | scheduling/* | orchestrator/orchestrator) exec "$@" ;;
    *) exec "$@" -C opt-level=0 -C codegen-units=16 ;;
esac
