# shellcheck shell=bash
# The part `readme` of run.sh: the README's quick start, with its own commands and a release on the laptop's loopback.
# Only the addresses of the machines differ. They already have the image, because they reach no registry. RELEASE names
# a folder from `make release`; by default, the program is packed into one.

readonly RELEASE_PORT=8600
readonly SERVER=http://127.0.0.1:$RELEASE_PORT

# Prints the blocks of the quick start in one language.
quick_start() { # LANGUAGE
  sed -n '/^## Quick start/,/^## /p' "$REPOSITORY/README.md" | sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/p" |
    sed -e '/^```/d' -e "s/192\.168\.1\./$NET./g"
}

pack_release() {
  mkdir "$WORK/prebuilt" && ln "$WORK/muster" "$WORK/prebuilt/linux-$HOSTTYPE" &&
    OUT=$WORK PREBUILT=$WORK/prebuilt COMPRESSION=none RELEASE_URL=$SERVER \
      "$REPOSITORY/src/package/package.sh" release "linux-$HOSTTYPE"
}

serve_release() {
  mkdir "$WORK/hello" || return
  if [[ -n ${RELEASE:-} ]]; then cp -r "$RELEASE" "$WORK/release"; else pack_release; fi || return
  laptop sh -c 'python3 -m http.server -b 127.0.0.1 -d "$1/release" "$2" >/dev/null 2>&1 & echo $! >>"$1/pids"' \
    sh "$WORK" "$RELEASE_PORT"
}

# The laptop shares /usr/local/bin with this machine, so muster goes into its home folder.
follow_readme() {
  quick_start yaml >"$WORK/hello/compose.yaml" &&
    laptop env -C "$WORK/hello" ${RELEASE:+"MUSTER_RELEASE=$SERVER"} \
      sh -c 'MUSTER_INSTALL_DIR=$HOME/bin sh install.sh && exec sh -exc "$1"' sh "$(quick_start sh)"
}

try_readme() {
  local began ended n
  step "a release is served" serve_release
  check "its install.sh is downloaded" get -o "$WORK/hello/install.sh" "$SERVER/install.sh"
  began=$(now_ms)
  step "the README's commands succeed" follow_readme
  ended=$(now_ms)
  tee "$WORK/transcript" <"$WORK/log"
  step "the last one gets the page over HTTPS" mentions 'Hello from' tail -n 1 "$WORK/transcript"
  muster ingress ca --quiet >"$WORK/ca.pem"
  for n in "${MACHINES[@]}"; do
    check "m$n serves it with a certificate of the cluster" mentions 'Hello from' \
      laptop curl -fsS -m 5 --cacert "$WORK/ca.pem" --resolve "hello.lan:443:$NET.1$n" https://hello.lan
  done
  echo "time from the first command to the page: $(seconds_of $((ended - began))) s"
}
