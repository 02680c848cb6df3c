//! Kernel limits that busy hosts can exhaust, and the settings that are safe to change.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use muster_api::Finding;
use muster_os::write_private;

/// Where changed settings are stored for the next boot.
const FILE: &str = "/etc/sysctl.d/90-muster.conf";
/// Warning threshold, in percent of a limit.
const WARN_PERCENT: u64 = 75;

/// A limit and its use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limit {
    pub(super) check: &'static str,
    pub(super) setting: &'static str,
    /// What it limits.
    pub(super) resource: &'static str,
    pub(super) used: u64,
    pub(super) max: u64,
}

impl Limit {
    /// Returns a new limit of at least twice the usage, if usage has reached the threshold.
    fn raised(&self) -> Option<u64> {
        (self.used * 100 >= self.max.saturating_mul(WARN_PERCENT))
            .then(|| (self.used * 2).next_power_of_two())
    }

    pub(super) fn check(&self) -> Finding {
        let Self { check, setting, resource, used, max } = *self;
        let Some(raised) = self.raised() else {
            return Finding::ok(
                check,
                format!("less than {WARN_PERCENT} % of the {resource} are in use"),
            );
        };
        let found = format!("{used} of {max} {resource} are in use");
        let remedy = format!("run `muster doctor --fix`, or `sysctl -w {setting}={raised}`");
        let finding = match used >= max {
            true => Finding::problem(check, found, remedy),
            false => Finding::warning(check, found, remedy),
        };
        Finding { fixable: true, ..finding }
    }
}

fn path(setting: &str) -> PathBuf {
    Path::new("/proc/sys").join(setting.replace('.', "/"))
}

/// Returns the value of a setting such as `net.ipv4.ip_forward`.
pub(super) fn setting(name: &str) -> Option<String> {
    fs::read_to_string(path(name)).ok().map(|text| text.trim().to_owned())
}

/// Returns the limits that this kernel has.
pub(super) fn limits() -> Vec<Limit> {
    let number = |name| setting(name)?.parse::<u64>().ok();
    let (instances, watches) = inotify_usage();
    let connections = number("net.netfilter.nf_conntrack_count").unwrap_or_default();
    let all = [
        ("inotify", "fs.inotify.max_user_instances", "inotify instances", instances),
        ("inotify", "fs.inotify.max_user_watches", "inotify watches", watches),
        ("conntrack", "net.netfilter.nf_conntrack_max", "tracked connections", connections),
    ];
    let limits = all.into_iter().filter_map(|(check, setting, resource, used)| {
        Some(Limit { check, setting, resource, used, max: number(setting).filter(|max| *max > 0)? })
    });
    limits.collect()
}

/// Returns the highest numbers of inotify instances and watches of any user, since the limits apply to each.
fn inotify_usage() -> (u64, u64) {
    let mut users: BTreeMap<u32, (u64, u64)> = BTreeMap::new();
    // Processes and their files come and go, so errors are expected.
    for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
        if !process.file_name().to_string_lossy().bytes().all(|byte| byte.is_ascii_digit()) {
            continue;
        }
        let Ok(owner) = process.metadata().map(|found| found.uid()) else { continue };
        for file in fs::read_dir(process.path().join("fd")).into_iter().flatten().flatten() {
            if fs::read_link(file.path()).is_ok_and(|to| to == Path::new("anon_inode:inotify")) {
                let info = process.path().join("fdinfo").join(file.file_name());
                let info = fs::read_to_string(info).unwrap_or_default();
                let (instances, watches) = users.entry(owner).or_default();
                *instances += 1;
                *watches +=
                    info.lines().filter(|line| line.starts_with("inotify wd:")).count() as u64;
            }
        }
    }
    users.into_values().fold((0, 0), |most, one| (most.0.max(one.0), most.1.max(one.1)))
}

/// Raises the limits that are nearly exhausted, and enables forwarding if `needs_forwarding`. Returns the result of
/// each change.
pub(super) fn fix(needs_forwarding: bool) -> Vec<Finding> {
    let raised = limits()
        .into_iter()
        .filter_map(|limit| Some((limit.check, limit.setting, limit.raised()?)));
    let forwarding = ("forwarding", "net.ipv4.ip_forward", 1);
    let is_off = needs_forwarding && setting(forwarding.1).is_some_and(|value| value == "0");
    let change = |(check, name, value): (&str, &str, u64)| match set(name, value) {
        Ok(()) => Finding::ok(check, format!("set `{name}` to {value}")),
        Err(error) => Finding::problem(
            check,
            format!("cannot set `{name}` permanently: {error}"),
            format!("run `sysctl -w {name}={value}` there, and add it to {FILE}"),
        ),
    };
    raised.chain(is_off.then_some(forwarding)).map(change).collect()
}

fn set(name: &str, value: u64) -> io::Result<()> {
    fs::write(path(name), format!("{value}\n"))?;
    let old = match fs::read_to_string(FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        old => old?,
    };
    let file = Path::new(FILE);
    file.parent().map_or(Ok(()), fs::create_dir_all)?;
    write_private(&file.with_extension("new"), file, with_setting(&old, name, value).as_bytes())
}

/// Returns the content of a sysctl file with a setting added or replaced.
pub(super) fn with_setting(old: &str, name: &str, value: u64) -> String {
    let others = old.lines().filter(|line| line.split('=').next().map(str::trim) != Some(name));
    others.map(|line| format!("{line}\n")).chain([format!("{name} = {value}\n")]).collect()
}
