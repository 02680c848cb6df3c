# shellcheck shell=bash
# The part `updates` of run.sh: snapshots, rehearsals, automatic updates, Git and secrets on two hosts. The laptop
# serves the registry, and m2 the repository.

readonly REGISTRY=$NET.1:5000 APPS=root@$NET.12:apps SOPS_FILES=$REPOSITORY/src/sops/fixtures
# Prints what a container on m1 reaches: the laptop, each host, and the real app's published port.
readonly PROBE="echo reached: \$\$(for to in 1:5000 11:22 12:22 11:8080; do nc -w 3 $NET.\$\${to%:*} \$\${to#*:} -e true && echo \$\$to; done)."

# Deploys a version that runs MIGRATION on the file `log` of a volume and of a folder, and then serves them.
up_shop() { # MIGRATION [OPTION]
  on 1 "mkdir -p shop && cd shop && cat >compose.yaml && muster up ${2:-}" <<FILE
services:
  shop:
    image: busybox:1
    command: [sh, -ec, 'cd /www; migrate() { $1; }; migrate volume/log folder/log; exec httpd -f']
    healthcheck: {test: 'wget -q --spider 127.0.0.1/volume/log', interval: 1s, retries: 120}
    stop_signal: SIGKILL
    ports: ['8080:80']
    volumes: ['data:/www/volume', './data:/www/folder']
volumes: {data: }
FILE
}

order() { muster exec -p shop -T shop sh -c "echo $1 | tee -a /www/volume/log /www/folder/log"; } # TEXT

has_orders() { # LINE…
  local IFS=$'\n'
  prints "$*" get "http://$NET.12:8080/volume/log" && prints "$*" on 1 cat shop/data/log
}

is_set_aside() { # LINE
  on 1 "grep -x $1 shop/data.old-*/log && grep -x $1 /var/lib/docker/volumes/shop_data.old-*/_data/log"
}

fails_with() { # TEXT COMMAND…
  ! "${@:2}" >"$WORK/error" 2>&1 && mentions "$1" cat "$WORK/error"
}

start_registry() {
  local n
  openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=registry -addext "subjectAltName=IP:$NET.1" \
    -addext basicConstraints=CA:FALSE -keyout "$WORK/key" -out "$WORK/ca.crt" || return
  for n in 1 2; do on "$n" "install -D /dev/stdin /etc/docker/certs.d/$REGISTRY/ca.crt" <"$WORK/ca.crt" || return; done
  echo "{version: 0.1, storage: {filesystem: {rootdirectory: $WORK/registry}},
    http: {addr: '$REGISTRY', tls: {certificate: $WORK/ca.crt, key: $WORK/key}}}" >"$WORK/registry.yml"
  laptop sh -c 'docker-registry serve "$1/registry.yml" >/dev/null 2>&1 & echo $! >>"$1/pids"' sh "$WORK" &&
    await 180 get "https://$REGISTRY/v2/"
}

publish() { # VERSION
  local image=$REGISTRY/wiki:$1
  printf 'FROM busybox:1\nENV VERSION=%s\n' "$1" |
    on 2 "docker build -qt $image - && docker push -q $image && docker rmi $image"
}

start_wiki() {
  publish 1.0.0 && on 1 'mkdir wiki && cd wiki && cat >compose.yaml && muster up' <<FILE
services:
  wiki:
    image: $REGISTRY/wiki:1.0.0
    pull_policy: every_3s
    x-update: patch
    command: [sh, -c, 'echo \$\$VERSION >>/data/log; exec sleep 1d']
    stop_signal: SIGKILL
    volumes: ['./data:/data']
FILE
}

app_file() { # TEXT
  echo "services: {app: {image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, environment: ['TEXT=$1']}}"
}

has_text() { prints "$2" muster exec -p "$1" -T app sh -c 'echo "$TEXT"'; } # APP TEXT

# The machines reach no mirror. The laptop's `git` needs no other files to work over SSH.
install_git() { # N
  on "$1" 'install /dev/stdin /usr/bin/git && ln -s git /usr/bin/git-upload-pack' <"$(command -v git)"
}

commit() { # APP TEXT
  app_file "$2" | on 2 "git init -q apps && cd apps && install -Dm 644 /dev/stdin $1/compose.yaml && git add . &&
    git -c user.name=test -c user.email=test@example.org commit -m $1"
}

hook() { awk -v key="$1" '$1 == key { print $2 }' "$WORK/hook"; } # address|secret

# Sends GitHub's request, and prints the status.
send_hook() { # SECRET
  local signature
  signature=$(printf '{}' | openssl dgst -sha256 -hmac "$1" -r)
  laptop curl -s -m 5 -o /dev/null -w '%{http_code}' -H 'X-GitHub-Event: push' \
    -H "X-Hub-Signature-256: sha256=${signature%% *}" -d '{}' "$(hook address)"
}

# Runs muster with a deploy token and an empty home folder, for an app with TEXT.
ci() { # TEXT ARGUMENT…
  mkdir -p "$WORK/ci" && app_file "$1" >"$WORK/ci/compose.yaml" &&
    laptop env -C "$WORK/ci" HOME="$WORK/ci" MUSTER_DEPLOY_TOKEN="$(<"$WORK/token")" "$WORK/muster" "${@:2}"
}

# The command must print TEXT, and neither of the passwords.
hides_passwords() { # TEXT COMMAND…
  mentions "$@" | tee "$WORK/output" && ! grep -e stored-horse -e correct-horse "$WORK/output"
}

check_snapshots() {
  step "an app starts with a volume and a folder in /root" up_shop 'touch $$@'
  step "it takes an order" order one
  step "a version overwrites both and crashes" \
    fails_with 'rolled back with its data' up_shop 'echo ruined | tee $$@; exit 1' --snapshot
  step "the error has the exit code" grep 'exited with code 1' "$WORK/error"
  check "logs --previous has its output" mentions ruined muster logs --previous -p shop
  check "the order is back" has_orders one
  step "the ruined data is set aside" is_set_aside ruined
  step "a good version migrates" up_shop 'sed -i s/one/ONE/ $$@' --snapshot
  step "it takes an order" order two
  step "m1 reboots" machines reboot 1
  check "the app has both orders" has_orders ONE two
  step "rollback --with-data" muster rollback -p shop --with-data --yes
  check "the data is as before the update" has_orders one
  step "the newer data is set aside" is_set_aside two
}

check_rehearsals() {
  step "a rehearsal deletes its clone, and finds no way out" \
    fails_with '| reached: .' up_shop "rm -f \$\$@; $PROBE; exit 1" --rehearse
  step "the real data is untouched" has_orders one
  step "a rehearsal passes on the data" \
    mentions 'the rehearsal passed' up_shop "grep one \$\$1; grep one \$\$2; $PROBE | tee -a \$\$@" --rehearse
  check "the real app has migrated once, and has a way out" has_orders one 'reached: 1:5000 11:22 12:22.'
}

check_policy() {
  step "an app starts with a policy" start_wiki
  step "a major version appears" publish 2.0.0
  check "image outdated lists it" mentions '2.0.0 (major)' muster image outdated
  step "a patch appears" publish 1.0.1
  check "only the patch is applied" prints $'1.0.0\n1.0.1' on 1 cat wiki/data/log
  step "the update took a snapshot" prints 1.0.0 on 1 'cat wiki/data.old-*/log'
}

check_git() {
  local n
  for n in 1 2; do step "m$n has Git" install_git "$n"; done
  for n in blog docs; do step "the repository has the app $n" commit "$n" one; done
  step "git add --all" muster git add "$APPS" --all --every 1h --ssh-key "$(laptop printenv HOME)/.ssh/id_ed25519"
  for n in blog docs; do step "$n runs" has_text "$n" one; done
  step "git webhook create" muster git webhook create "$APPS"
  cp "$WORK/log" "$WORK/hook"
  step "a commit changes blog" commit blog two
  check "m1 listens for the webhook" on 1 'ss -Hltn sport 7402 | grep .'
  check "m2 listens too" on 2 'ss -Hltn sport 7402 | grep .'
  check "the agent opens the port, and refuses a bad signature" prints 403 send_hook wrong
}

check_secrets() {
  local n text='${STORED} ${DB_PASSWORD}'
  step "token create" on 1 'muster access token create -p api >token'
  on 1 cat token >"$WORK/token"
  step "secret create" muster secret create --variable -p api STORED <<<stored-horse
  install -D "$SOPS_FILES/key.txt" "$WORK/ci/.config/sops/age/keys.txt"
  cp "$SOPS_FILES/dotenv.env" "$WORK/ci/.env"
  step "the token deploys a stored and an encrypted variable" ci "$text" up -p api
  step "the container has both" has_text api 'stored-horse correct-horse'
  step "plan hides them" hides_passwords replace ci "new $text" plan -p api
  step "the token deploys a change" ci "new $text" up -p api
  step "history hides them" hides_passwords TEXT muster history -p api
  for n in 1 2; do step "the journal of m$n hides them" hides_passwords api on "$n" journalctl -u muster; done
  step "the audit log has no refusal" fails mentions refused muster access audit
  step "token rm" muster access token rm api-ci
  check "the token is refused" fails_with revoked ci "$text" ps -p api
}

try_updates() {
  step "host add" muster host add "root@$NET.11" "root@$NET.12"
  step "the laptop serves a registry" start_registry
  check_snapshots
  check_rehearsals
  check_policy
  check_git
  check_secrets
  # A poll would have deployed the commit while the secrets were tested.
  step "the bad signature has caused no poll" has_text blog one
  check "a good signature is accepted" prints 202 send_hook "$(hook secret)"
  check "the commit runs long before the next poll" has_text blog two
}
