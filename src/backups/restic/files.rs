//! Writes the credentials of a repository to files for restic and SSH. Pure.

use data_encoding::BASE64;

use super::CACHE_PATH;
use muster_model::{BackupSettings, FileSpec};

/// Variables for restic, which a shell reads.
pub const ENV_FILE: &str = "/run/secrets/restic";
/// The standard input of a call.
pub const INPUT_FILE: &str = "/run/secrets/restic-input";
/// Certificate of the server's CA.
const CA_FILE: &str = "/run/secrets/restic-ca.pem";
/// Certificate and private key for the server.
const CLIENT_CERT_FILE: &str = "/run/secrets/restic-client.pem";
/// Private SSH key.
const SSH_KEY_FILE: &str = "/root/.ssh/muster";
/// Keys of the SFTP server.
const KNOWN_HOSTS: &str = "/root/.ssh/muster-servers";
/// Name of the file in the cache to which SSH adds the keys of an unknown server.
pub const NEW_KNOWN_HOSTS: &str = "known_hosts";
/// Stands in for `ssh`. restic may lose the last errors of SSH, so they go to the output of restic directly.
const SSH_WRAPPER: &str = r#"#!/bin/sh
PATH=/usr/local/bin:/usr/bin:/bin
errors=/proc/$PPID/fd/2
[ ! -w $errors ] || exec ssh -E $errors "$@"
exec ssh "$@"
"#;

/// Returns a file that only exists in memory.
pub fn secret_file(target: &str, content: &str) -> FileSpec {
    FileSpec {
        target: target.to_owned(),
        content: BASE64.encode(content.as_bytes()),
        uid: 0,
        gid: 0,
        mode: 0o600,
        secret: true,
        external: None,
        mount: None,
    }
}

/// Returns the files that restic needs in its container.
pub fn files(settings: &BackupSettings) -> Vec<FileSpec> {
    let BackupSettings { ca_certificate, client_certificate, ssh_key, known_hosts, .. } = settings;
    let provided = [
        ("RESTIC_CACERT", CA_FILE, ca_certificate),
        ("RESTIC_TLS_CLIENT_CERT", CLIENT_CERT_FILE, client_certificate),
    ];
    let provided =
        provided.iter().filter_map(|(name, path, text)| Some((*name, *path, text.as_ref()?)));
    let own = [
        ("RESTIC_REPOSITORY", settings.repository.as_str()),
        ("RESTIC_PASSWORD", settings.password.as_str()),
    ];
    let all = settings.environment.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let all = all.chain(provided.clone().map(|(name, path, _)| (name, path))).chain(own);
    let lines = all.map(|(name, value)| {
        let value = value.replace('\'', r"'\''");
        format!("export {name}='{value}'\n")
    });
    let mut files = vec![secret_file(ENV_FILE, &lines.collect::<String>())];
    files.extend(provided.map(|(_, path, text)| secret_file(path, text)));
    if settings.is_sftp() {
        files.push(secret_file("/root/.ssh/config", &ssh_config(settings)));
        // OpenSSH reads no key without its last line end.
        let whole = |text: &str| format!("{}\n", text.replace('\r', "").trim_end());
        files.extend(ssh_key.iter().map(|key| secret_file(SSH_KEY_FILE, &whole(key))));
        files.extend(known_hosts.iter().map(|keys| secret_file(KNOWN_HOSTS, &whole(keys))));
        files.push(FileSpec {
            mode: 0o755,
            secret: false,
            ..secret_file("/usr/local/sbin/ssh", SSH_WRAPPER)
        });
    }
    files
}

fn ssh_config(settings: &BackupSettings) -> String {
    // Nobody can type a password, and a connection that hangs has to end.
    let mut lines = vec![
        "BatchMode yes".to_owned(),
        "ConnectTimeout 15".to_owned(),
        "ServerAliveInterval 15".to_owned(),
        "ServerAliveCountMax 8".to_owned(),
        "LogLevel ERROR".to_owned(),
    ];
    let (check, keys) = match settings.known_hosts {
        Some(_) => ("yes", KNOWN_HOSTS.to_owned()),
        None => ("accept-new", format!("{CACHE_PATH}/{NEW_KNOWN_HOSTS}")),
    };
    lines.push(format!("StrictHostKeyChecking {check}"));
    lines.push(format!("UserKnownHostsFile {keys}"));
    if settings.ssh_key.is_some() {
        lines.extend([format!("IdentityFile {SSH_KEY_FILE}"), "IdentitiesOnly yes".to_owned()]);
    }
    let lines = lines.iter().map(|line| format!("  {line}\n"));
    format!("Host *\n{}", lines.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(files: &[FileSpec], target: &str) -> Option<String> {
        let file = files.iter().find(|file| file.target == target)?;
        Some(String::from_utf8(BASE64.decode(file.content.as_bytes()).unwrap()).unwrap())
    }

    #[test]
    fn credentials_are_quoted_for_the_shell() {
        let settings = BackupSettings {
            repository: "rest:https://nas/".to_owned(),
            password: "it's $HOME".to_owned(),
            environment: [("B2_ACCOUNT_ID".to_owned(), "a".to_owned())].into(),
            ca_certificate: Some("certificate".to_owned()),
            ..BackupSettings::default()
        };
        let files = files(&settings);
        let expected = "export B2_ACCOUNT_ID='a'\nexport RESTIC_CACERT='/run/secrets/restic-ca.pem'\n\
                        export RESTIC_REPOSITORY='rest:https://nas/'\nexport \
                        RESTIC_PASSWORD='it'\\''s $HOME'\n";
        assert_eq!(text(&files, ENV_FILE).unwrap(), expected);
        assert_eq!(text(&files, CA_FILE).unwrap(), "certificate");
        assert!(files.len() == 2 && files.iter().all(|file| file.secret && file.mode == 0o600));
    }

    #[test]
    fn ssh_checks_host_keys_once_one_is_known() {
        let new = BackupSettings {
            repository: "sftp:me@nas:/x".to_owned(),
            ssh_key: Some("key\r\nend".to_owned()),
            ..BackupSettings::default()
        };
        let config =
            |settings: &BackupSettings| text(&files(settings), "/root/.ssh/config").unwrap();
        assert!(config(&new).contains("accept-new\n  UserKnownHostsFile /cache/known_hosts\n"));
        assert_eq!(text(&files(&new), SSH_KEY_FILE).unwrap(), "key\nend\n");
        let known = BackupSettings { known_hosts: Some("nas ssh-ed25519 A".to_owned()), ..new };
        let expected = format!("StrictHostKeyChecking yes\n  UserKnownHostsFile {KNOWN_HOSTS}\n");
        assert!(config(&known).contains(&expected));
        assert_eq!(text(&files(&known), KNOWN_HOSTS).unwrap(), "nas ssh-ed25519 A\n");
    }
}
