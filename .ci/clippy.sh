#!/bin/sh
# Compiles a crate of the workspace with Clippy in the place of rustc, so that CI lints and builds in one pass.
# Cargo calls it as RUSTC_WORKSPACE_WRAPPER.
case "${CARGO_CRATE_NAME:-} $* " in
  # Optimising a crate again for its unit tests takes far longer than running them.
  muster_*" --test "*) set -- "$@" -C opt-level=0 ;;
esac
exec clippy-driver "$@" --deny warnings
