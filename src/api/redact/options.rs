//! Hides credentials in URLs, and in the options of volumes and log drivers. Lists what is known to be harmless, so that
//! an unknown option is hidden. Hiding a text twice gives the same result as hiding it once.

use super::REDACTED;
use muster_model::{Revision, VolumeSpec};

/// Harmless entries in the option `o` of a volume.
const MOUNT_OPTIONS: &str = "actimeo addr async bg bind cache defaults dev dir_mode exec file_mode forcegid forceuid \
    gid guest hard intr iocharset local_lock mfsymlinks mode mountport nconnect nfsvers noac noatime nobrl nodev \
    nodiratime noexec nofail nolock noperm noserverino nosuid nounix port proto rbind relatime retrans ro rsize rw seal \
    sec size soft suid sync tcp timeo udp uid vers wsize";
/// Harmless options of log drivers.
const LOG_OPTIONS: &str = "awslogs-group awslogs-region awslogs-stream cache-disabled compress env env-regex \
    fluentd-async labels labels-regex max-buffer-size max-file max-size mode splunk-format splunk-index splunk-source \
    splunk-sourcetype syslog-facility syslog-format tag";
/// Options of log drivers that name a server.
const LOG_SERVERS: &str = "fluentd-address gelf-address loki-url splunk-url syslog-address";
/// Harmless options of the drivers for networks, storage and devices.
const DRIVER_OPTIONS: &str = "ipvlan_flag ipvlan_mode macvlan_mode parent size";

fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}

/// Returns a text in which each URL only has its scheme, host and port.
pub(crate) fn without_url_credentials(text: &str) -> String {
    let hide = |word: &str| {
        let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
        let url = rest.trim_end_matches(|c: char| c.is_whitespace() || "`'\"".contains(c));
        format!("{scheme}://{}{}", server_of(url), &rest[url.len()..])
    };
    text.split_inclusive(char::is_whitespace).map(hide).collect()
}

/// Hides everything around the host and port of a URL without its scheme.
fn server_of(url: &str) -> String {
    let end = url.find(['/', '?', '#', ';']).unwrap_or(url.len());
    // A password may contain those characters too.
    if url[end..].contains('@') {
        return format!("/{REDACTED}");
    }
    let (user, rest) = match url.rsplit_once('@') {
        Some((_, rest)) => (format!("{REDACTED}@"), rest),
        None => (String::new(), url),
    };
    let is_in_host = |c: char| c.is_alphanumeric() || ".-_:[]{}*".contains(c);
    match rest.split_at(rest.find(|c| !is_in_host(c)).unwrap_or(rest.len())) {
        (_, "" | "/") => format!("{user}{rest}"),
        (host, _) => format!("{user}{host}/{REDACTED}"),
    }
}

/// Returns a path without its query.
pub(super) fn without_query(path: &str) -> String {
    path.split_once('?').map_or_else(|| path.to_owned(), |(path, _)| format!("{path}?{REDACTED}"))
}

fn shown_if(is_harmless: bool, value: &str) -> String {
    if is_harmless { value } else { REDACTED }.to_owned()
}

fn is_harmless_mount_option(entry: &str) -> bool {
    is_listed(MOUNT_OPTIONS, entry.split('=').next().unwrap_or_default().trim())
}

/// Returns what viewers see of an entry in `driver_opts`.
pub(super) fn volume_option(driver: Option<&str>, name: &str, value: &str) -> String {
    match name {
        "o" => {
            let (mut shown, hidden): (Vec<_>, Vec<_>) =
                value.split(',').partition(|entry| is_harmless_mount_option(entry));
            shown.extend(hidden.first().map(|_| REDACTED));
            shown.join(",")
        }
        // Other drivers take connection strings.
        "device" => {
            let is_path = !value.contains(['@', '=', '%', '?']);
            shown_if(is_path && driver.is_none_or(|driver| driver == "local"), value)
        }
        _ => shown_if(matches!(name, "type" | "size"), value),
    }
}

/// Returns what viewers see of an entry in `logging.options`.
pub(super) fn log_option(name: &str, value: &str) -> String {
    match is_listed(LOG_SERVERS, name) {
        true if value.contains("://") => without_url_credentials(value),
        true => server_of(value),
        false => shown_if(is_listed(LOG_OPTIONS, name), value),
    }
}

/// Returns what viewers see of an option of any other driver.
pub(super) fn driver_option(name: &str, value: &str) -> String {
    shown_if(is_listed(DRIVER_OPTIONS, name), value)
}

/// Returns the parts of volume and logging options that viewers must not see. Docker's errors can quote them.
pub fn hidden_options(revision: &Revision) -> Vec<&str> {
    let mut hidden = Vec::new();
    for VolumeSpec { driver, driver_opts, .. } in revision.volumes.values() {
        for (name, value) in driver_opts {
            if name == "o" {
                hidden.extend(value.split(',').filter(|entry| !is_harmless_mount_option(entry)));
            } else if volume_option(driver.as_deref(), name, value) != *value {
                hidden.push(value.as_str());
            }
        }
    }
    let containers = revision.all_deployments().flat_map(|(_, deployment)| deployment.containers());
    let logging = containers.flat_map(|container| &container.logging).flat_map(|(_, all)| all);
    let logging = logging.filter(|(name, value)| log_option(name, value) != **value);
    hidden.extend(logging.map(|(_, value)| value.as_str()));
    hidden
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_keeps_only_its_server() {
        for (text, expected) in [
            ("no URL: a/b@c", "no URL: a/b@c"),
            ("http://web:80/", "http://web:80/"),
            ("curl 'https://a.test/ping/key' -s", "curl 'https://a.test/(secret)' -s"),
            ("--db=postgres://anna:key@db", "--db=postgres://(secret)@db"),
            ("amqp://anna:k/e#y@mq/", "amqp:///(secret)"),
            ("http://[::1]:9?token=key", "http://[::1]:9/(secret)"),
            ("http://a.test?mail=a@key&b", "http:///(secret)"),
            ("jdbc:sqlserver://db;password=key", "jdbc:sqlserver://db/(secret)"),
        ] {
            assert_eq!(without_url_credentials(text), expected);
            assert_eq!(without_url_credentials(expected), expected);
        }
    }

    #[test]
    fn only_known_options_are_shown() {
        for (driver, name, value, expected) in [
            (None, "o", "addr=nas,username=a,password=k,,ey,ro", "addr=nas,ro,(secret)"),
            (None, "o", "bind", "bind"),
            (None, "device", "//nas/share", "//nas/share"),
            (None, "device", "//a:key@nas/share", REDACTED),
            (Some("rclone"), "device", "key", REDACTED),
            (Some("sshfs"), "unheard-of", "key", REDACTED),
        ] {
            assert_eq!(volume_option(driver, name, value), expected);
            assert_eq!(volume_option(driver, name, expected), expected);
        }
        for (name, value, expected) in [
            ("max-size", "10m", "10m"),
            ("splunk-token", "key", REDACTED),
            ("fluentd-address", "logs:24224", "logs:24224"),
            ("loki-url", "https://a:key@logs/push", "https://(secret)@logs/(secret)"),
        ] {
            assert_eq!(log_option(name, value), expected);
            assert_eq!(log_option(name, expected), expected);
        }
    }
}
