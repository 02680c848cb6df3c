//! Chooses and loads the binary for each host's processor. Changes no host.

use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::release::Release;
use crate::errors::CliError;
use crate::ui::printer::Printer;
use muster_model::sha256_hex;
use muster_runtime::version::Version;

/// Where the release of this binary is published. Only `make release` sets it.
const DEFAULT_RELEASE: Option<&str> = option_env!("MUSTER_DEFAULT_RELEASE");
/// Processors of hosts, as `uname -m` names them, with their numbers in elf(5).
const ARCHITECTURES: [(&str, [u8; 2]); 2] = [("x86_64", [62, 0]), ("aarch64", [183, 0])];

// Not a doc comment, which clap would show as the description of the command.
#[derive(Debug, clap::Args)]
pub(crate) struct BinaryArgs {
    /// Install this file [default: this binary where it runs, and otherwise one from its release]
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Take all binaries from the release at this URL or in this folder; MUSTER_RELEASE does the same
    #[arg(long, value_name = "URL", conflicts_with = "program")]
    release: Option<String>,
}

/// A binary for Linux.
#[derive(Debug, Clone)]
pub(crate) struct Binary {
    pub(crate) bytes: Bytes,
    /// Its SHA-256 hash.
    pub(crate) hash: String,
    arch: &'static str,
}

impl Binary {
    fn new(name: &str, bytes: Vec<u8>) -> Result<Self, CliError> {
        let arch = elf_arch(&bytes).ok_or_else(|| {
            CliError::user(format!("`{name}` is not a Linux binary for x86_64 or aarch64"))
                .hint("use a file `muster-VERSION-linux-PROCESSOR` of a release")
        })?;
        Ok(Self { hash: sha256_hex(&bytes), bytes: bytes.into(), arch })
    }

    fn read(path: &Path) -> Result<Self, CliError> {
        let name = path.display().to_string();
        let bytes = std::fs::read(path)
            .map_err(|error| CliError::user(format!("cannot read `{name}`: {error}")))?;
        Self::new(&name, bytes)
    }
}

/// The binaries that are loaded, and the release that has the others.
#[derive(Debug)]
pub(crate) struct Binaries {
    loaded: Vec<Binary>,
    release: Option<Release>,
}

impl Binaries {
    /// Checks the options, and reads the local binary if one is used. Downloads nothing.
    pub(crate) fn open(args: &BinaryArgs) -> Result<Self, CliError> {
        if let Some(path) = &args.program {
            return Ok(Self { loaded: vec![Binary::read(path)?], release: None });
        }
        // Not clap's `env`, with which the variable would conflict with `--program` and `--back`.
        let variable = std::env::var("MUSTER_RELEASE").ok().filter(|text| !text.is_empty());
        if let Some(address) = args.release.as_ref().or(variable.as_ref()) {
            return Ok(Self { loaded: Vec::new(), release: Some(Release::parse(address)?) });
        }
        let mut loaded = Vec::new();
        // The clients for other systems have no agent.
        if cfg!(target_os = "linux") {
            let path = std::env::current_exe()
                .map_err(|error| CliError::cluster(format!("cannot find this binary: {error}")))?;
            loaded.push(Binary::read(&path)?);
        }
        let release = DEFAULT_RELEASE.filter(|text| !text.is_empty()).map(Release::parse);
        Ok(Self { loaded, release: release.transpose()? })
    }

    /// Returns the binary for a machine with this processor. Each one is downloaded only once.
    pub(crate) async fn get(
        &mut self,
        target: &str,
        arch: &str,
        printer: &Printer,
    ) -> Result<Binary, CliError> {
        if let Some(binary) = self.loaded.iter().find(|binary| binary.arch == arch) {
            return Ok(binary.clone());
        }
        let refuse =
            |why: &str| CliError::user(format!("`{target}` has architecture {arch}, but {why}"));
        if !ARCHITECTURES.iter().any(|(name, _)| *name == arch) {
            return Err(refuse("hosts need x86_64 or aarch64")
                .hint("use another machine, or install a 64-bit system on a Raspberry Pi"));
        }
        let Some(release) = &self.release else {
            let built_for = self.loaded.first().map_or(std::env::consts::OS, |binary| binary.arch);
            return Err(refuse(&format!("this muster is built for {built_for}")).hint(
                "use `--release URL`, `--release FOLDER`, or `--program FILE` with a Linux build for it",
            ));
        };
        // With the version in the name, an outdated address cannot downgrade a cluster.
        let name = format!("muster-{}-linux-{arch}", Version::own().version);
        printer.say(&format!("getting `{name}` from {release}"));
        let binary = Binary::new(&name, release.read_verified(&name).await?)?;
        if binary.arch != arch {
            return Err(refuse(&format!("`{release}/{name}` is built for {}", binary.arch))
                .hint("name another copy of the release with `--release`"));
        }
        self.loaded.push(binary.clone());
        Ok(binary)
    }
}

fn elf_arch(program: &[u8]) -> Option<&'static str> {
    let machine = program.get(18..20).filter(|_| program.starts_with(b"\x7fELF"))?;
    ARCHITECTURES.iter().find(|(_, number)| number == machine).map(|(name, _)| *name)
}
