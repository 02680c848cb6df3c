//! File metadata in the terms of Unix. Each system fills it in with [`Stat::of`].

/// The metadata that a local file brings to a Linux host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stat {
    /// Permissions, including set-user-id, set-group-id and sticky bit.
    pub mode: u32,
    /// Id of the owner.
    pub uid: u32,
    /// Id of the group.
    pub gid: u32,
    /// Time of the last change in seconds since 1970; 0 for earlier times.
    pub mtime: u64,
    /// Time of the last change to the content, owner or permissions; 0 if unknown.
    pub ctime: u64,
    /// Size on disk in bytes, which excludes holes.
    pub allocated: u64,
    /// Id of the file system.
    pub device: u64,
    /// Id of the file in its file system.
    pub inode: u64,
    /// Whether the file has other names.
    pub has_hard_links: bool,
    /// Whether the file is a Unix socket.
    pub is_socket: bool,
}
