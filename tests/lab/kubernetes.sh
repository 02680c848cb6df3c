#!/usr/bin/env bash
# A real Kubernetes on hosts of the lab (lab.sh), with storage and registries. See README.md.
set -euo pipefail

SELF=$(realpath "${BASH_SOURCE[0]}")
HERE=$(dirname "$SELF")
export MUSTER_LAB_NAME=${MUSTER_KUBERNETES:-${MUSTER_LAB_NAME:-kubernetes}}
MUSTER_LAB_DIR=$(realpath -m "${MUSTER_LAB_DIR:-$HERE/../../.lab}")
export MUSTER_LAB_DIR
readonly SELF HERE DIR=$MUSTER_LAB_DIR/$MUSTER_LAB_NAME/kubernetes
readonly PACKAGES=(kubernetes-server=1.34.3 kubernetes-node=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0
  etcd=3.4.16 cni-plugins=1.3.0 coredns=1.8.4)
readonly SUBNET=10.77.${MUSTER_LAB_NET:-0} PODS=10.244.0.0/16 SERVICES=10.96.0.0/16 DNS=10.244.0.10
readonly ADDRESS=$SUBNET.11 CRI=/run/cri/containerd.sock API=/run/kubernetes.sock
readonly REGISTRY=$ADDRESS:5000 PRIVATE_REGISTRY=$ADDRESS:5001
# shellcheck disable=SC2016 # The hash of `open sesame`.
readonly REGISTRY_USERS='anna:$2b$05$lOhWiEYuWCnBnwFy8V0u1uJGfC2hSq0CzAaPl38jBZHBO3o3dtv9K'
readonly PROVISIONER=muster.dev/lab BUILDER=h9 READY_S=300 NO_TOOLS=77
export PATH=$DIR/bin:$PATH KUBECONFIG=$DIR/admin.conf KUBECACHEDIR=$DIR/cache DOCKER_CONFIG=$DIR/docker
export HELM_CACHE_HOME=$DIR/cache HELM_CONFIG_HOME=$DIR/helm HELM_DATA_HOME=$DIR/helm

usage() {
  cat >&2 <<USAGE
usage: kubernetes.sh COMMAND
  fetch               fill the cache, and print the folder with the programs; exit $NO_TOOLS if they are out of reach
  up [N]              start a cluster with the nodes h1..hN (1, at most 8)
  down                stop and remove everything
  exec CMD…           run CMD in h1, with kubectl, helm, docker and docker compose
  load IMAGE…         put images of images.sh into the Docker of h1, and on all nodes
  import IMAGE…       copy images from the Docker of h1 to all nodes
  registry [private]  print the address of the open registry, or of that for \`anna\` with the password \`open sesame\`
  socket              print the path of a Unix socket with the API, which is cheaper to poll than kubectl
  builder CMD…        run CMD in a further host, which has Docker 28 with Buildx
environment: those of lab.sh, with the default name \`kubernetes\`. MUSTER_KUBERNETES overrides the name.
USAGE
  exit 2
}

fail() {
  echo "kubernetes: $*" >&2
  exit 1
}

lab() { "$HERE/lab.sh" "$@"; }

# A proxy of the machine's user cannot reach the lab.
inside() { lab exec "$1" env -u HTTPS_PROXY -u https_proxy -u HTTP_PROXY -u http_proxy "${@:2}"; }

start() { # HOST NAME CMD…
  # GOGC trades memory for CPU time.
  lab spawn "$1" "$2" "$DIR/$1/$2.log" env -i PATH="$PATH" KUBECONFIG="$KUBECONFIG" KUBECACHEDIR="$KUBECACHEDIR" \
    MUSTER_LAB_DIR="$MUSTER_LAB_DIR" MUSTER_LAB_NAME="$MUSTER_LAB_NAME" GOGC=400 "${@:3}"
}

await() { # HOST PROCESS CMD…
  local deadline=$((SECONDS + READY_S))
  until inside "$1" "${@:3}" >/dev/null 2>&1; do
    if ((SECONDS > deadline)) || ! lab pid "$1" "$2" >/dev/null; then
      fail "\`$2\` did not start on $1: $(tail -n 5 "$DIR/$1/$2.log")"
    fi
    sleep 0.5
  done
}

nodes() { (cd "$DIR" && echo h?); }

# --- control plane ------------------------------------------------------------------------------

start_api_server() {
  local token
  token=$(openssl rand -hex 16)
  openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN=kubernetes \
    -keyout "$DIR/key.pem" -out "$DIR/cert.pem" -addext "subjectAltName=IP:$ADDRESS,IP:10.96.0.1" 2>/dev/null
  echo "$token,admin,admin,system:masters" >"$DIR/tokens.csv"
  install -m 600 /dev/stdin "$KUBECONFIG" <<END
{"apiVersion": "v1", "kind": "Config", "current-context": "lab",
 "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "admin"}}],
 "clusters": [{"name": "lab",
   "cluster": {"server": "https://$ADDRESS:6443", "certificate-authority": "$DIR/cert.pem"}}],
 "users": [{"name": "admin", "user": {"token": "$token"}}]}
END
  # Not on its usual ports, which projects under test may publish.
  start h1 etcd etcd --data-dir "$DIR/etcd" --unsafe-no-fsync --listen-peer-urls http://127.0.0.1:12380 \
    --listen-client-urls http://127.0.0.1:12379 --advertise-client-urls http://127.0.0.1:12379
  start h1 apiserver kube-apiserver --etcd-servers http://127.0.0.1:12379 --advertise-address "$ADDRESS" \
    --tls-cert-file "$DIR/cert.pem" --tls-private-key-file "$DIR/key.pem" --token-auth-file "$DIR/tokens.csv" \
    --service-account-issuer lab --service-account-key-file "$DIR/key.pem" \
    --service-account-signing-key-file "$DIR/key.pem" --service-cluster-ip-range $SERVICES --allow-privileged \
    --authorization-mode RBAC --enable-admission-plugins PodNodeSelector --enable-priority-and-fairness=false \
    --kubelet-preferred-address-types InternalIP
}

start_controllers() {
  start h1 controllers kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --service-account-private-key-file "$DIR/key.pem" --root-ca-file "$DIR/cert.pem" \
    --flex-volume-plugin-dir /run/flex --kube-api-qps 100 --kube-api-burst 200 --node-monitor-grace-period 10m
  start h1 scheduler kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
  start h1 socket kubectl proxy --unix-socket $API
}

# Names in `.test` go to the lab's `outside`, where a test can answer them. No other name exists outside the cluster.
start_dns() {
  cat >"$DIR/Corefile" <<END
cluster.local in-addr.arpa {
  bind $DNS
  kubernetes {
    kubeconfig $KUBECONFIG lab
    pods insecure
  }
  loadbalance
}
test {
  bind $DNS
  forward . $SUBNET.1
}
. {
  bind $DNS
  template ANY ANY {
    rcode NXDOMAIN
  }
}
END
  inside h1 ip address add $DNS/32 dev lo
  start h1 dns coredns -conf "$DIR/Corefile"
}

start_registry() { # NAME ADDRESS [SETTING]
  cat >"$DIR/$1.yaml" <<END
version: 0.1
storage: {filesystem: {rootdirectory: "$DIR/$1"}}
http: {addr: "$2"}
${3:-}
END
  start h1 "$1" docker-registry serve "$DIR/$1.yaml"
}

# --- storage ------------------------------------------------------------------------------------

start_storage() {
  inside h1 kubectl create --validate=false -f - >/dev/null <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: standard, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: $PROVISIONER
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: disk}
provisioner: $PROVISIONER
volumeBindingMode: WaitForFirstConsumer
END
  start h1 provisioner "$SELF" __watch pvc provision '{.status.phase} {.metadata.uid} {.metadata.namespace}' \
    '{.metadata.name} {.spec.resources.requests.storage} {.spec.accessModes[0]} {.spec.storageClassName}' \
    '{.metadata.annotations.volume\.kubernetes\.io/selected-node}'
  start h1 reclaimer "$SELF" __watch pv reclaim '{.status.phase} {.spec.persistentVolumeReclaimPolicy} {.metadata.name}'
}

# Runs in h1. Calls a function with the fields of each object that changes. The server ends a watch after some time.
watch() { # KIND FUNCTION FIELD…
  local fields
  while :; do
    kubectl get "$1" --all-namespaces --watch -o jsonpath="${*:3}"'{"\n"}' |
      while read -ra fields; do "$2" "${fields[@]}"; done || sleep 1
  done
}

provision() { # PHASE UID NAMESPACE NAME SIZE MODE CLASS [NODE]
  [[ $1 == Pending && -n ${8:-} && ! -e $DIR/volumes/pvc-$2 ]] || return 0
  local folder=$DIR/volumes/pvc-$2 nodes="operator: Exists"
  case $7/$6 in
    disk/*Many) echo "$3/$4: a disk cannot be $6" && return ;;
    disk/*) mkdir -m 755 "$folder" && mkdir -m 700 "$folder/lost+found" ;;
    */*Many) mkdir -m 777 "$folder" ;;
    *) mkdir -m 777 "$folder" && nodes="operator: In, values: [$8]" ;;
  esac
  curl -fsS --retry 5 -o /dev/null --unix-socket $API -H 'Content-Type: application/yaml' --data-binary @- \
    http://localhost/api/v1/persistentvolumes <<END
metadata: {name: pvc-$2, annotations: {pv.kubernetes.io/provisioned-by: $PROVISIONER}}
spec:
  claimRef: {uid: "$2", namespace: "$3", name: "$4"}
  capacity: {storage: "$5"}
  accessModes: [$6]
  storageClassName: "$7"
  persistentVolumeReclaimPolicy: Delete
  local: {path: "$folder"}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, $nodes}]}]}}
END
}

reclaim() { # PHASE POLICY NAME
  [[ $1/$2 == Released/Delete && -d $DIR/volumes/$3 ]] || return 0
  rm -rf --one-file-system "$DIR/volumes/${3:?}"
  curl -fsS -o /dev/null --unix-socket $API -X DELETE "http://localhost/api/v1/persistentvolumes/$3"
}

# --- nodes --------------------------------------------------------------------------------------

# Pods go below the control group of the host's containers, which `lab.sh down` removes.
cgroup_of() { inside "$1" sed -n 's/.*"cgroup-parent": "\([^"]*\)".*/\1/p' /etc/docker/daemon.json; }

create_cgroup() { # PATH
  local root=/sys/fs/cgroup name
  if [[ -e $root/cgroup.controllers ]]; then
    # The kubelet expects its controllers to be enabled. runc does the same for the first container of any lab.
    for name in $(<$root/cgroup.controllers); do echo "+$name" >$root/cgroup.subtree_control || true; done
    mkdir -p "$root$1"
  else
    for name in "$root"/*/cgroup.procs; do mkdir -p "${name%/*}$1"; done
    for name in cpus mems; do cat $root/cpuset/cpuset.$name >"$root/cpuset$1/cpuset.$name"; done
  fi
}

# Runs in the host.
prepare() { # HOST CGROUP
  local setting node
  [[ -d /run/lab ]] || fail "not in a host of the lab"
  # The kubelet would set these values for the whole machine, so it gets files in their place.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" >"/run/${setting//[\/=]/-}"
    mount --bind "/run/${setting//[\/=]/-}" "/proc/sys/${setting%=*}"
  done
  mount -t tmpfs tmpfs /var/log
  mkdir -p /var/lib/kubelet
  mount --bind "$DIR/$1/kubelet" /var/lib/kubelet
  mount --make-rshared /
  create_cgroup "$2"
  # Without br_netfilter, which recent Docker versions do not load, cluster addresses fail within a node.
  [[ -d /proc/sys/net/bridge ]] || fail "the kernel module br_netfilter is missing: run \`modprobe br_netfilter\`"
  echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
  iptables -P FORWARD ACCEPT
  iptables -t nat -A POSTROUTING -s $PODS ! -d $PODS -j MASQUERADE
  for node in $(nodes); do
    [[ $node == "$1" ]] || ip route add "10.244.${node#h}.0/24" via "$SUBNET.1${node#h}"
  done
  [[ $1 == h1 ]] || ip route add $DNS via "$ADDRESS"
}

start_containerd() { # HOST
  local dir=$DIR/$1 name
  mkdir -p "$dir"/{cni,kubelet,pods}
  inside "$1" "$SELF" __prepare "$1" "$(cgroup_of "$1")"
  cat >"$dir/cni/10-pods.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
 {"type": "bridge", "bridge": "pods0", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.244.${1#h}.0/24", "dataDir": "/run/cni"}},
 {"type": "portmap", "capabilities": {"portMappings": true}}]}
END
  for name in "$REGISTRY" "$PRIVATE_REGISTRY" docker.io; do
    mkdir -p "$dir/registries/$name"
    printf 'server = "http://%s"\n[host]\n' "${name/docker.io/$REGISTRY}" >"$dir/registries/$name/hosts.toml"
  done
  cat >"$dir/containerd.toml" <<END
version = 2
root = "$dir/containerd"
state = "/run/cri/state"
grpc.address = "$CRI"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:1"
disable_apparmor = true
restrict_oom_score_adj = true
enable_unprivileged_ports = false
stats_collect_period = 3600
registry.config_path = "$dir/registries"
cni = { bin_dir = "$(realpath "$DIR/bin/../lib/cni")", conf_dir = "$dir/cni" }
END
  start "$1" containerd containerd --config "$dir/containerd.toml"
  await "$1" containerd test -S $CRI
}

start_kubelet() { # HOST
  cat >"$DIR/$1/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$CRI
cgroupDriver: cgroupfs
cgroupRoot: $(cgroup_of "$1")
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
maxPods: 250
allowedUnsafeSysctls: ["net.*"]
clusterDomain: cluster.local
clusterDNS: [$DNS]
podLogsDir: $DIR/$1/pods
volumePluginDir: $DIR/$1/kubelet/plugins-volume
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
serializeImagePulls: false
registryPullQPS: 0
volumeStatsAggPeriod: 1h
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 100Mi}
END
  start "$1" kubelet kubelet --kubeconfig "$KUBECONFIG" --config "$DIR/$1/kubelet.yaml" \
    --node-ip "$SUBNET.1${1#h}" --housekeeping-interval 1m
  # The size of the connection table belongs to the whole machine: 0 leaves it alone.
  start "$1" proxy kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr $PODS --conntrack-max-per-core 0 \
    --oom-score-adj 0
}

# --- images -------------------------------------------------------------------------------------

unpack() { # CMD… that writes an archive of images
  local node
  for node in $(nodes); do
    "$@" | inside "$node" ctr --address $CRI --namespace k8s.io images import - >/dev/null
  done
}

cmd_import() { unpack inside h1 docker save "$@"; }

cmd_load() {
  "$HERE/images.sh" load h1 "$@"
  unpack "$HERE/images.sh" save "$@"
}

load_base_images() {
  local root
  root=$("$HERE/busybox.sh")
  inside h1 docker import --change 'CMD ["sh"]' --change 'ENV PATH=/usr/sbin:/usr/bin:/sbin:/bin' "$root" busybox:1.37
  inside h1 docker import \
    --change 'ENTRYPOINT ["/bin/sh", "-c", "trap exit TERM; while :; do sleep 86400 & wait; done"]' "$root" pause:1
  cmd_import busybox:1.37 pause:1
  cmd_load busybox:1
}

# --- commands -----------------------------------------------------------------------------------

cmd_fetch() {
  local tools
  tools=$("$HERE/fetch.sh" "${PACKAGES[@]}")
  if [[ -z $tools || -z $("$HERE/peer.sh") ]]; then
    echo "kubernetes: cannot fetch its programs from conda-forge; install micromamba" >&2
    exit $NO_TOOLS
  fi
  "$HERE/busybox.sh" >/dev/null || fail "cannot build BusyBox"
  echo "$tools"
}

cmd_up() { # [N]
  local count=${1:-1} tools n node
  [[ $count == [1-8] ]] || usage
  [[ ! -e $DIR ]] || fail "the lab \`$MUSTER_LAB_NAME\` already has a cluster; remove it with \`kubernetes.sh down\`"
  tools=$(cmd_fetch)
  MUSTER_LAB_LAYERS=$("$HERE/images.sh" store)/layers lab up "$count"
  mkdir -p "$DIR/volumes" "$DOCKER_CONFIG/cli-plugins"
  for ((n = 1; n <= count; n++)); do mkdir "$DIR/h$n"; done
  ln -s "$tools" "$DIR/bin"
  ln -s "$("$HERE/peer.sh")" "$DOCKER_CONFIG/cli-plugins"
  start_api_server
  echo "$REGISTRY_USERS" >"$DIR/users"
  start_registry registry "$REGISTRY"
  start_registry private-registry "$PRIVATE_REGISTRY" "auth: {htpasswd: {realm: lab, path: \"$DIR/users\"}}"
  for node in $(nodes); do start_containerd "$node"; done
  load_base_images >/dev/null
  await h1 apiserver curl -fs --cacert "$DIR/cert.pem" "https://$ADDRESS:6443/readyz"
  for node in $(nodes); do start_kubelet "$node"; done
  start_controllers
  start_dns
  start_storage
  for node in $(nodes); do await "$node" kubelet kubectl wait --for condition=Ready "node/$node"; done
  await h1 controllers curl -fs --unix-socket $API http://localhost/api/v1/namespaces/default/serviceaccounts/default
}

cmd_builder() { # CMD…
  mkdir -p "$DIR/../$BUILDER"
  "$HERE/engine.sh" run 28 "$HERE/lab.sh" boot $BUILDER
  "$HERE/images.sh" load $BUILDER busybox:1
  inside $BUILDER "$@"
}

main() {
  local command=${1:-}
  shift || true
  case $command in
    exec | load | import | socket | builder)
      [[ -d $DIR ]] || fail "the lab \`$MUSTER_LAB_NAME\` has no cluster; start it with \`kubernetes.sh up\`" ;;&
    exec | load | import | builder) (($#)) || usage ;;&
    fetch | up | load | import | builder) "cmd_$command" "$@" ;;
    down) lab down ;;
    exec) inside h1 "$@" ;;
    registry) if [[ ${1:-} == private ]]; then echo "$PRIVATE_REGISTRY"; else echo "$REGISTRY"; fi ;;
    socket) echo "/proc/$(lab pid h1 socket)/root$API" ;;
    __prepare | __watch) "${command#__}" "$@" ;;
    *) usage ;;
  esac
}

main "$@"
