#!/bin/sh
# Trains a new model, and deploys it if it is better than the live one.
set -eu
cd "$(dirname "$0")"

RUN=$(date -u +%Y%m%d-%H%M%S)
export RUN SAMPLES="${SAMPLES:-all}"

muster up evaluate # And before it, the steps that it depends on.
verdict=$(muster exec -T store cat "/runs/$RUN/verdict")
echo "$verdict"
case $verdict in
  better:*) ;;
  *) exit 0 ;;
esac

# One replica gets the new model. If it does not stay up, muster rolls it back and the script ends here.
MODEL=$RUN muster up --wait model
muster rollout promote model
muster exec -T store ln -sfn "$RUN" /runs/live
echo "deployed $RUN"
