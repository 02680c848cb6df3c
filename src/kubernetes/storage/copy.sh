# shellcheck shell=sh disable=SC2016,SC2034,SC2154
# The functions of the script in MIGRATION.md. copy.rs sets the variables and calls them.
status=0 filled='' work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
annotation() { kube get "$1" -o go-template="{{with .metadata.annotations}}{{or (index . \"$2\") \"\"}}{{end}}"; }
# Each workload keeps the patch that resumes it, so an interrupted script can run again.
stop_pods() {
  workloads=$(kube get deployment,statefulset,daemonset,cronjob,job -l "$users" -o name)
  [ -n "$workloads" ] || { echo "apply the export first" >&2; exit 1; }
  for workload in $workloads; do
    case $workload in
      *job.*) stop='"suspend":true' resume='"suspend":{{.spec.suspend}}' ;;
      daemonset*) stop='"template":{"spec":{"nodeSelector":{"muster.dev/stopped":"true"}}}'
        resume='"template":{"spec":{"nodeSelector":{"muster.dev/stopped":null}}}' ;;
      *) stop='"replicas":0' resume='"replicas":{{.spec.replicas}}' ;;
    esac
    resume=$(kube get "$workload" -o go-template="$resume")
    [ -n "$(annotation "$workload" muster.dev/resume)" ] || kube annotate "$workload" "muster.dev/resume=$resume"
    kube patch "$workload" -p "{\"spec\":{$stop}}"
  done
  echo "waiting for the pods to stop"
  while :; do
    pods=$(kube get pod -l "$users" --field-selector 'status.phase!=Succeeded,status.phase!=Failed' -o name)
    [ -n "$pods" ] || break
    sleep 2
  done
}
# Claims are only marked together, so a repeated script never mixes data from two points in time.
start_pods() {
  for claim in $filled; do kube annotate --overwrite "$claim" "$copied=true"; done
  for workload in $workloads; do
    resume=$(annotation "$workload" muster.dev/resume)
    kube patch "$workload" -p "{\"metadata\":{\"annotations\":{\"muster.dev/resume\":null}},\"spec\":{$resume}}"
  done
}
exists() { if [ "$1" = volume ]; then docker volume inspect "$2" >/dev/null; else [ -e "$2" ]; fi; }
pack() {
  case $1 in
    volume) docker run --rm --log-driver none -v "$2:/from:ro" "$image" tar --numeric-owner -C /from -cf - . ;;
    folder) tar --numeric-owner -C "$2" -cf - . ;;
    file) tar --numeric-owner -C "${2%/*}/" -chf - "./${2##*/}" ;;
  esac || touch "$work/failed"
}
anonymous_volume() { # SERVICE:TARGET
  for id in $(docker ps -aq -f "label=com.docker.compose.project=$project" -f "label=com.docker.compose.service=${1%%:*}" \
    -f label=com.docker.compose.oneoff=False); do
    docker inspect -f "{{range .Mounts}}{{if eq .Destination \`${1#*:}\`}}{{.Name}}{{end}}{{end}}" "$id"
  done | grep . || echo "$1"
}
refuse_writers() { # KIND SOURCE
  case $1/$2 in anonymous/*) source=$(anonymous_volume "$2") ;; f*/.*) source=$PWD${2#.} ;; *) source=$2 ;; esac
  real=$(readlink -f "$source" || echo "$source")
  running=$(docker ps -q)
  echo "$running" | xargs -r docker inspect -f '{{range .Mounts}}{{if .RW}}{{println (or .Name .Source)}}{{end}}{{end}}' |
    grep -Fx -e "$source" -e "$real" >/dev/null || return 0
  echo "nothing was copied: stop the containers that write to $2, and run this again" >&2
  exit 1
}
copy() { # KIND SOURCE CLAIM PATH_IN_CLAIM once|always
  [ "$1" != anonymous ] || set -- volume "$(anonymous_volume "$2")" "$3" "$4" "$5"
  claim=$(kube get "pvc/$3" --ignore-not-found -o name)
  if [ -z "$claim" ] || ! exists "$1" "$2"; then echo "NOT COPIED: $2 or its claim is missing" >&2; status=1; return; fi
  before=$(annotation "$claim" "$copied")
  if [ -n "$before" ] && [ "$5" = once ]; then echo "skipped $2: it was copied before"; return; fi
  mounted=$(kube get pod -l '!muster.dev/copy' --field-selector 'status.phase!=Succeeded,status.phase!=Failed' \
    -o 'jsonpath={..claimName}')
  case " $mounted " in *" $3 "*) echo "stop the other pods that mount $3, and run this again" >&2; exit 1 ;; esac
  kube delete pod "copy-$3" --ignore-not-found
  kube run "copy-$3" --image "$image" --labels muster.dev/copy= --overrides "${pod%CLAIM*}$3${pod#*CLAIM}"
  kube wait --for condition=Ready "pod/copy-$3" --timeout 10m
  saved=$HOME/.local/state/muster/replaced/$3-$(date +%Y%m%d-%H%M%S).tar
  (umask 077; mkdir -p "${saved%/*}"; kube exec "copy-$3" -- tar --numeric-owner -C /to -cf - . >"$saved"; sync "$saved")
  echo "the old content of $3 is in $saved"
  unpack='mkdir -p "$1"; cd "$1"; rm -rf ./* ./.[!.]* ./..?*; tar --numeric-owner -xf -'
  [ "$1" != file ] || unpack='mkdir -p new; tar --numeric-owner -C new -xf -; rm -rf "$1"; mv "new/$2" "$1"; rmdir new'
  pack "$1" "$2" | kube exec -i "copy-$3" -- sh -ec "cd /to; $unpack; sync" sh "$4" "${2##*/}"
  [ ! -e "$work/failed" ] || { echo "cannot read $2: the pods stay stopped until this script succeeds" >&2; exit 1; }
  filled="$filled $claim"
  kube delete pod "copy-$3"
}
