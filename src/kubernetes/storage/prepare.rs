//! An init container that makes a new claim look like a new Docker volume. A new disk belongs to root and contains
//! `lost+found`; a Docker volume gets the owner and files that the image has at the mount point.

use crate::disk::Permissions;
use crate::draft::Draft;
use crate::migration::HELPER_IMAGE;

use crate::object::{Container, EmptyDir, EnvVar, SecurityContext, Volume, VolumeMount};
use crate::unit::Unit;
use crate::workloads::escape::literal;
use crate::workloads::pod::{Initial, Pod};
use crate::workloads::security;

/// Only changes a volume that is empty, or whose copy was interrupted. File servers may refuse `chown`.
const SEED: &str = r#"seed() { # VOLUME FOLDER
  [ -d "$2" ] && { is_new "$1" || [ -e "$1/.muster-seeding" ]; } || return 0
  if [ -n "$(ls -A "$2")" ]; then
    touch "$1/.muster-seeding" && { cp -a "$2/." "$1" || cp -Rf "$2/." "$1"; } || exit
    rm -f "$1/.muster-seeding"
  fi
  chown "$(stat -Lc %u:%g "$2")" "$1" && chmod "$(stat -Lc %a "$2")" "$1"
}"#;
const IS_NEW: &str = r#"is_new() { files=$(ls -A "$1") && [ -z "$files" ]; }"#;

const TOOLS_PATH: &str = "/.tools";
/// Copies BusyBox with its libraries, and wraps each command in a call of the copied loader. These run in any image.
const COPY_TOOLS: &str = r#"set -e
cd /.tools
cp -f /bin/busybox $(busybox grep -o '/.*\.so.*' /proc/self/maps | sort -u) .
ln -sf busybox ash
loader=$(ls /.tools/ld* 2>/dev/null || true)
for name in chmod chown cp ls rm rmdir sh sleep stat touch; do
  printf '#!%s /.tools/ash\nexec %s /.tools/busybox %s "$@"\n' "$loader" "$loader" $name >$name
done
chmod 755 ./*
"#;

/// Adds the init container for the mounts of a container, if they need one.
pub(crate) fn add(draft: &mut Draft<'_>, unit: &Unit, container: &Container, pod: &mut Pod) {
    let context = container.security_context.clone().unwrap_or_default();
    let (mut lines, mut volume_mounts) = (Vec::new(), Vec::new());
    let mut needs_image = false;
    for (mut mount, initial) in std::mem::take(&mut pod.unprepared) {
        let path = format!("/.volumes/{}", volume_mounts.len());
        let seeds = initial == Initial::FromImage;
        needs_image |= seeds;
        match initial {
            Initial::Empty | Initial::FromImage => {
                lines.push(format!("rmdir {path}/lost+found 2>/dev/null"));
                lines.extend(seeds.then(|| {
                    format!("seed {path} {}", literal(&shell_words::quote(&mount.mount_path)))
                }));

                if let Some(command) = grant_access(&path, &context).filter(|_| !mount.read_only) {
                    lines.push(command);
                    let reason = format!(
                        "an empty volume at `{}` belongs to the service's `user` instead of root",
                        mount.mount_path
                    );
                    draft.approximated(unit, "volumes", reason, "");
                }
            }
            Initial::EmptyFile(Permissions { mode, uid }) => {
                let file = format!("{path}/{}", mount.sub_path.take().unwrap_or_default());
                lines.push(format!("[ -e {file} ] || {{ touch {file} || exit; chmod {mode:o} {file}; chown {uid} {file}; }}"));
            }
            Initial::CopiedFile => {
                let file = format!("{path}/{}", mount.sub_path.take().unwrap_or_default());
                lines.push(format!(
                    "[ -f {file} ] || echo 'waiting for the data of {}: see MIGRATION.md'",
                    mount.name
                ));
                lines.push(format!("trap 'exit 1' TERM; until [ -f {file} ]; do sleep 1; done"));
            }
        }
        volume_mounts.push(VolumeMount { mount_path: path, read_only: false, ..mount });
    }
    if lines.is_empty() {
        return;
    }
    let mut script = lines.join("\n") + "\nexit 0\n";
    for (call, function) in [("seed /", SEED), ("is_new ", IS_NEW)] {
        if script.contains(call) {
            script = format!("{function}\n{script}");
        }
    }
    // A restricted pod cannot have a root container. `fsGroup` gives it access instead.
    let as_root = SecurityContext {
        run_as_user: Some(0),
        allow_privilege_escalation: Some(false),
        ..SecurityContext::default()
    };
    let has_shell = draft.image(unit).has_shell;
    let uses_own_image = has_shell || needs_image;
    let mut preparer = Container {
        name: draft.names.unique_for("pod", &format!("{}-volumes", container.name), "/init"),
        image: if uses_own_image { container.image.clone() } else { HELPER_IMAGE.to_owned() },
        image_pull_policy: container.image_pull_policy.clone().filter(|_| uses_own_image),
        command: Some(["/bin/sh", "-c", &script].map(str::to_owned).into()),
        security_context: Some(if security::is_restricted(&context) { context } else { as_root }),
        volume_mounts,
        helper_of: Some(container.name.clone()),
        ..Container::default()
    };
    if needs_image && !has_shell {
        let name = draft.names.unique_for("pod", &format!("{}-tools", container.name), "/init");
        provide_shell(name, &mut preparer, pod);
    }
    pod.preparers.push(preparer);
}

/// Adds an init container that provides the shell for another, whose image may have none.
fn provide_shell(name: String, preparer: &mut Container, pod: &mut Pod) {
    let volume =
        pod.volume(&name, Volume { empty_dir: Some(EmptyDir::default()), ..Volume::default() });
    let mount =
        VolumeMount { name: volume, mount_path: TOOLS_PATH.to_owned(), ..VolumeMount::default() };
    pod.preparers.push(Container {
        name,
        image: HELPER_IMAGE.to_owned(),
        image_pull_policy: None,
        command: Some(["/bin/sh", "-c", COPY_TOOLS].map(str::to_owned).into()),
        volume_mounts: vec![mount.clone()],
        ..preparer.clone()
    });
    preparer.volume_mounts.push(mount);
    let variables = [("PATH", TOOLS_PATH), ("LD_LIBRARY_PATH", TOOLS_PATH), ("LD_PRELOAD", "")];
    preparer.env = variables
        .map(|(name, value)| EnvVar {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            value_from: None,
        })
        .into();
    if let Some([shell, ..]) = preparer.command.as_deref_mut() {
        *shell = format!("{TOOLS_PATH}/sh");
    }
}

/// The command that gives a new volume to the service's `user`, if it still belongs to root.
fn grant_access(path: &str, context: &SecurityContext) -> Option<String> {
    let uid = context.run_as_user.filter(|uid| *uid > 0)?;
    let group = context.run_as_group.map(|gid| format!(":{gid}")).unwrap_or_default();
    // The setgid bit marks a volume that the user could only write through `fsGroup`.
    Some(format!(
        "[ -O {path} ] && {{ is_new {path} || [ -g {path} ]; }} && chown {uid}{group} {path}"
    ))
}
