//! Whether this host can run an image for another processor. Docker pulls such an image without an error.

use muster_model::platform_fits;

/// Where the kernel lists the interpreters for foreign programs.
const INTERPRETERS: &str = "/proc/sys/fs/binfmt_misc";
/// Prefixes of the names under which emulators of processors register in `binfmt_misc`.
const EMULATORS: [&str; 4] = ["qemu-", "rosetta", "FEX-", "box"];
/// Platforms with the 32-bit platforms that their processors may run natively.
const BACKWARD_COMPATIBLE: [(&str, &str); 2] =
    [("linux/amd64", "linux/386"), ("linux/arm64", "linux/arm")];

/// Returns false if a host with this platform certainly cannot run an image for `offered`.
pub(crate) async fn can_run(platform: &str, offered: &str) -> bool {
    is_native(platform, offered) || has_emulator().await
}

fn is_native(platform: &str, offered: &str) -> bool {
    let is_older =
        |(own, older): &(&str, &str)| platform_fits(own, platform) && platform_fits(older, offered);
    platform_fits(platform, offered) || BACKWARD_COMPATIBLE.iter().any(is_older)
}

async fn has_emulator() -> bool {
    let Ok(mut entries) = tokio::fs::read_dir(INTERPRETERS).await else { return false };
    while let Ok(Some(entry)) = entries.next_entry().await {
        let name = entry.file_name();
        if EMULATORS.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processors_run_their_own_and_32_bit_images() {
        for (platform, offered, expected) in [
            ("linux/amd64", "linux/amd64", true),
            ("linux/amd64", "linux/386", true),
            ("linux/arm64", "linux/arm/v7", true),
            ("linux/amd64", "linux/arm64", false),
            ("linux/arm64", "linux/amd64", false),
        ] {
            assert_eq!(is_native(platform, offered), expected, "{offered} on {platform}");
        }
    }
}
