//! Platforms (`linux/arm64/v8`) and processor architectures in all notations that Docker accepts.

/// An architecture, normalized as in Docker: `x86_64` is `amd64`, `aarch64` is `arm64`, and `armv7l` is `arm/v7`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Architecture {
    name: String,
    /// The variant, if specified.
    variant: Option<String>,
}

impl Architecture {
    /// Parses any notation: Docker's (`arm64`, `arm64/v8`), the kernel's (`aarch64`) or Debian's (`armhf`).
    pub fn new(text: &str) -> Self {
        let text = text.trim().to_ascii_lowercase();
        let (name, variant) = match text.split_once('/') {
            Some((name, variant)) => (name, Some(variant)),
            None => (text.as_str(), None),
        };
        let (name, implied) = match name {
            "x86_64" | "x86-64" => ("amd64", None),
            "i386" | "i486" | "i586" | "i686" | "x86" => ("386", None),
            "aarch64" | "armv8" | "arm64v8" => ("arm64", None),
            "armhf" | "armv7" | "armv7l" | "arm32v7" => ("arm", Some("v7")),
            "armel" | "armv6" | "armv6l" | "arm32v6" => ("arm", Some("v6")),
            "armv5" | "armv5l" | "armv5tel" | "arm32v5" => ("arm", Some("v5")),
            "loongarch64" => ("loong64", None),
            "mips64el" => ("mips64le", None),
            name => (name, None),
        };
        let variant = variant.or(implied).filter(|variant| !variant.is_empty());
        let variant = variant.map(|variant| format!("v{}", variant.trim_start_matches('v')));
        // These are aliases of the first version.
        let is_only = |variant: &String| {
            matches!((name, variant.as_str()), ("arm64", "v8") | ("amd64", "v1"))
        };
        Self { name: name.to_owned(), variant: variant.filter(|variant| !is_only(variant)) }
    }

    /// Returns the name without variant, as in Docker and Kubernetes.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns true if both are the same. Variants only matter if both specify one.
    pub fn is_like(&self, other: &Self) -> bool {
        let same = |(one, other): (&String, &String)| one == other;
        self.name == other.name && self.variant.iter().zip(&other.variant).all(same)
    }
}

/// Returns true if a host with the platform `offered` satisfies a request for `wanted`: `linux`, `linux/arm64` or
/// `arm64`.
pub fn platform_fits(wanted: &str, offered: &str) -> bool {
    let (wanted_os, wanted) = parts(wanted);
    let (os, architecture) = parts(offered);
    let is_os = wanted_os.is_none_or(|wanted| os.is_some_and(|os| os.eq_ignore_ascii_case(wanted)));
    let fits = |wanted: Architecture| architecture.is_some_and(|offered| wanted.is_like(&offered));
    is_os && wanted.is_none_or(fits)
}

/// Returns the architecture of a platform, if specified.
pub fn architecture_of(platform: &str) -> Option<Architecture> {
    parts(platform).1
}

/// As in Docker, a single word can be an operating system or an architecture.
fn parts(platform: &str) -> (Option<&str>, Option<Architecture>) {
    const SYSTEMS: [&str; 5] = ["linux", "windows", "darwin", "freebsd", "wasi"];
    let platform = platform.trim();
    match platform.split_once('/') {
        Some((os, architecture)) => (Some(os), Some(Architecture::new(architecture))),
        None if platform.is_empty() => (None, None),
        None if SYSTEMS.iter().any(|os| os.eq_ignore_ascii_case(platform)) => {
            (Some(platform), None)
        }
        None => (None, Some(Architecture::new(platform))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn architecture_aliases_are_equal() {
        for (one, other, same) in [
            ("x86_64", "amd64", true),
            ("AMD64", "x86-64", true),
            ("aarch64", "arm64", true),
            ("arm64/v8", "aarch64", true),
            ("armv7l", "arm/v7", true),
            ("armhf", "arm/7", true),
            ("armv7", "arm", true),
            ("armv7l", "armv6l", false),
            ("i686", "386", true),
            ("amd64", "arm64", false),
            ("arm", "arm64", false),
            ("amd64/v2", "amd64", true),
            ("riscv64", "riscv64", true),
        ] {
            let (one, other) = (Architecture::new(one), Architecture::new(other));
            assert_eq!(one.is_like(&other), same, "{one:?} {other:?}");
            assert_eq!(other.is_like(&one), same, "{other:?} {one:?}");
        }
    }

    #[test]
    fn platform_matches_on_specified_parts() {
        for (wanted, offered, fits) in [
            ("linux/arm64", "linux/arm64/v8", true),
            ("linux/x86_64", "linux/amd64", true),
            ("linux/aarch64", "linux/arm64", true),
            ("arm64", "linux/arm64", true),
            ("linux", "linux/amd64", true),
            ("linux/arm/v7", "linux/arm", true),
            ("linux/arm/v7", "linux/arm/v6", false),
            ("linux/arm64", "linux/amd64", false),
            ("windows/amd64", "linux/amd64", false),
            ("linux/amd64", "", false),
        ] {
            assert_eq!(platform_fits(wanted, offered), fits, "{wanted} on {offered}");
        }
    }
}
