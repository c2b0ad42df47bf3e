//! The differences between Linux and macOS. macOS is supported for development only.
//!
//! Each function has a Linux path and a portable path. The tests run the portable paths on Linux by setting
//! `TEST_BARNABAS_PORTABLE`. This module is in `storage` because that is the lowest crate that performs I/O.

use std::fs::{self, File};
use std::io::{self, IoSlice, PipeReader};
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::sync::{LazyLock, OnceLock};

use rustix::io::{FdFlags, dup2, fcntl_setfd};

/// macOS rejects a soft limit above `OPEN_MAX`, even if the hard limit is unlimited (`man 2 setrlimit`).
const PORTABLE_OPEN_FILES_MAX: u64 = 10_240;

/// The mode of a writeback. No mode makes the pages durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritebackMode {
    /// Starts writing the dirty pages.
    Start,
    /// Waits for the writes that have started.
    Wait,
    /// Writes the dirty pages and waits for them.
    StartAndWait,
}

/// Returns whether the portable paths are in use. File names may then be case-insensitive, as on APFS.
#[must_use]
pub fn is_portable() -> bool {
    static FORCED: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("TEST_BARNABAS_PORTABLE").is_some());
    !cfg!(target_os = "linux") || *FORCED
}

/// Evaluates to the first expression on Linux, and otherwise to the second. Only Linux compiles the first one.
macro_rules! linux_or {
    ($linux:expr, $portable:expr) => {{
        #[cfg(target_os = "linux")]
        let result = if is_portable() { $portable } else { $linux };
        #[cfg(not(target_os = "linux"))]
        let result = $portable;
        result
    }};
}

/// Returns the path of `name` below `/proc`, or `None` if the platform has no `/proc`.
#[must_use]
pub fn proc_path(name: &str) -> Option<PathBuf> {
    (!is_portable()).then(|| Path::new("/proc").join(name))
}

/// Returns the text after `key` on the first line of the `/proc` file `name` that starts with it.
#[must_use]
pub fn proc_field(name: &str, key: &str) -> Option<String> {
    let text = fs::read_to_string(proc_path(name)?).ok()?;
    text.lines().find_map(|line| Some(line.strip_prefix(key)?.trim().to_owned()))
}

/// Returns the machine's physical memory in bytes, or `None` if it is unknown.
#[must_use]
pub fn machine_memory() -> Option<u64> {
    if is_portable() {
        return number_printed_by("/usr/sbin/sysctl", &["-n", "hw.memsize"]);
    }
    proc_bytes("meminfo", "MemTotal:")
}

/// Returns the resident memory of this process in bytes, or `None` if it is unknown.
#[must_use]
pub fn resident_memory() -> Option<u64> {
    if is_portable() {
        return Some(
            number_printed_by("ps", &["-o", "rss=", "-p", &process::id().to_string()])? << 10,
        );
    }
    proc_bytes("self/status", "VmRSS:")
}

/// Returns the number of file descriptors that this process has open, or `None` if it is unknown.
#[must_use]
pub fn open_descriptors() -> Option<usize> {
    Some(fs::read_dir(proc_path("self/fd").unwrap_or_else(|| "/dev/fd".into())).ok()?.count())
}

/// Returns the highest soft limit of open files that `hard_limit` allows. `None` means unlimited.
#[must_use]
pub fn open_files_max(hard_limit: Option<u64>) -> Option<u64> {
    if is_portable() {
        return Some(hard_limit.unwrap_or(u64::MAX).min(PORTABLE_OPEN_FILES_MAX));
    }
    hard_limit
}

/// Creates a writable file without a name in `dir`.
///
/// # Errors
/// The directory is not writable.
pub fn unnamed_file(dir: &Path) -> io::Result<File> {
    let create_and_unlink = || {
        let path = dir.join(format!(".barnabas-probe-{}", process::id()));
        let file = File::create_new(&path)?;
        fs::remove_file(path).map(|()| file)
    };
    linux_or!(linux::unnamed_file(dir), create_and_unlink())
}

/// Closes `file` atomically, and gives its descriptor to a pipe, on which all positional I/O fails with `NotSeekable`. Other
/// threads may be using the descriptor, so its number must not become available to another file.
#[expect(unsafe_code, reason = "rustix's dup2 needs exclusive access to its target")]
pub(crate) fn replace_with_pipe(file: &File) -> io::Result<()> {
    static PIPE: OnceLock<PipeReader> = OnceLock::new();
    let pipe = match PIPE.get() {
        Some(pipe) => pipe,
        None => io::pipe().map(|(reader, _)| PIPE.get_or_init(|| reader))?,
    };
    // SAFETY: `file` keeps the descriptor open, and this value never closes it.
    let mut target = ManuallyDrop::new(unsafe { OwnedFd::from_raw_fd(file.as_raw_fd()) });
    dup2(pipe, &mut target)?;
    Ok(fcntl_setfd(file, FdFlags::CLOEXEC)?)
}

/// Sends up to `len` bytes of `file` from `position` to `socket` without copying them, and returns their number.
///
/// # Errors
/// The error of `sendfile`, or `Unsupported` if [`is_portable`].
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    position: u64,
    len: usize,
) -> io::Result<usize> {
    linux_or!(Ok(rustix::fs::sendfile(socket, file, Some(&mut { position }), len)?), unsupported())
}

/// Writes to `socket`, which holds back a partial TCP segment until the next write (`MSG_MORE`). Returns the number of
/// bytes written.
///
/// # Errors
/// The error of the write.
pub fn send_more(socket: BorrowedFd<'_>, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    linux_or!(linux::send_more(socket, parts), Ok(rustix::io::writev(socket, parts)?))
}

/// Reads from the page cache only (`RWF_NOWAIT`). Fails with `WouldBlock` if the first byte is not cached, and with
/// another error if the platform or the file system does not support such reads.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(crate) fn read_cached(file: &File, buf: &mut [u8], position: u64) -> io::Result<usize> {
    linux_or!(linux::read_cached(file, buf, position), unsupported())
}

/// Returns whether a range of `file` is in the page cache and has been read completely. Fails with `Unsupported` if
/// [`is_portable`].
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(crate) fn is_cached(file: &File, position: u64, len: usize) -> io::Result<bool> {
    linux_or!(linux::is_cached(file, position, len), unsupported())
}

/// Sets the largest receive window that `socket` may advertise (`TCP_WINDOW_CLAMP`). Linux does not raise this limit
/// when the receive buffer of a connected socket is enlarged. Does nothing if [`is_portable`].
///
/// # Errors
/// The error of `setsockopt`.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn set_receive_window_max(socket: BorrowedFd<'_>, bytes: usize) -> io::Result<()> {
    linux_or!(linux::set_receive_window_max(socket, bytes), Ok(()))
}

/// Returns whether [`sync_file_system`] makes the files in `dir` durable and reports write errors. On other file systems,
/// such as FUSE, it can succeed without writing anything.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(crate) fn can_sync_file_system(dir: &Path) -> bool {
    let release = proc_field("sys/kernel/osrelease", "").unwrap_or_default();
    let mut numbers = release.split(['.', '-']).map(str::parse::<u32>);
    let version = numbers.next().zip(numbers.next());
    // Before Linux 5.17, `syncfs` discarded the errors of the file system itself.
    matches!(version, Some((Ok(major), Ok(minor))) if (major, minor) >= (5, 17))
        && linux_or!(linux::is_supported_file_system(dir).unwrap_or(false), false)
}

/// Fsyncs the whole file system that contains `file`. Fails with `Unsupported` if [`is_portable`].
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(crate) fn sync_file_system(file: BorrowedFd<'_>) -> io::Result<()> {
    linux_or!(Ok(rustix::fs::syncfs(file)?), unsupported())
}

/// Writes the dirty pages in a range of `file`, or waits for them. Fails with `Unsupported` if [`is_portable`].
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(crate) fn write_back_range(
    file: &File,
    position: u64,
    bytes: u64,
    mode: WritebackMode,
) -> io::Result<()> {
    linux_or!(linux::write_back_range(file, position, bytes, mode), unsupported())
}

/// Removes the clean pages of `file` from the page cache. Fails with `Unsupported` if [`is_portable`].
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(crate) fn evict_clean_pages(file: &File) -> io::Result<()> {
    linux_or!(Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?), unsupported())
}

/// Returns the boot ID, and an ID that changes whenever the file system of `dir` is mounted again. Fails with
/// `Unsupported` if there are no such IDs, or if the file system can be rolled back in place.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn boot_and_mount_id(dir: &Path) -> io::Result<(String, u64)> {
    linux_or!(linux::boot_and_mount_id(dir), unsupported())
}

fn unsupported<T>() -> io::Result<T> {
    Err(io::ErrorKind::Unsupported.into())
}

fn proc_bytes(name: &str, key: &str) -> Option<u64> {
    Some(proc_field(name, key)?.strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}

fn number_printed_by(program: &str, arguments: &[&str]) -> Option<u64> {
    let output = Command::new(program).args(arguments).output().ok()?;
    str::from_utf8(&output.stdout).ok()?.trim().parse().ok()
}

#[cfg(target_os = "linux")]
mod linux {
    use std::ffi::{c_int, c_uint, c_void};
    use std::fs::{self, File};
    use std::io::{self, IoSlice, IoSliceMut};
    use std::os::fd::{AsRawFd, BorrowedFd};
    use std::path::Path;
    use std::ptr::null_mut;

    use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxFlags, statfs, statx};
    use rustix::io::{ReadWriteFlags, preadv2};
    use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};

    use super::WritebackMode;

    /// `STATX_MNT_ID_UNIQUE`. The ordinary mount ID is reused after an unmount and proves nothing.
    const MOUNT_ID_UNIQUE: StatxFlags = StatxFlags::from_bits_retain(0x4000);

    /// The `statfs` types of ext4, XFS, Btrfs, tmpfs and overlayfs.
    const SUPPORTED_FILE_SYSTEMS: [u32; 5] =
        [0xEF53, 0x5846_5342, 0x9123_683E, 0x0102_1994, 0x794C_7630];

    pub(super) fn unnamed_file(dir: &Path) -> io::Result<File> {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        Ok(rustix::fs::open(dir, flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    pub(super) fn send_more(socket: BorrowedFd<'_>, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let flags = SendFlags::MORE | SendFlags::NOSIGNAL;
        Ok(sendmsg(socket, parts, &mut SendAncillaryBuffer::default(), flags)?)
    }

    pub(super) fn read_cached(file: &File, buf: &mut [u8], position: u64) -> io::Result<usize> {
        Ok(preadv2(file, &mut [IoSliceMut::new(buf)], position, ReadWriteFlags::NOWAIT)?)
    }

    #[expect(unsafe_code, reason = "rustix does not support mincore")]
    pub(super) fn is_cached(file: &File, position: u64, len: usize) -> io::Result<bool> {
        // These values are the same on all architectures (`linux/mman.h`).
        const PROT_NONE: c_int = 0;
        const MAP_SHARED: c_int = 1;
        unsafe extern "C" {
            safe fn getpagesize() -> c_int;
            fn mmap(
                address: *mut c_void,
                len: usize,
                protection: c_int,
                flags: c_int,
                file: c_int,
                position: i64,
            ) -> *mut c_void;
            fn mincore(address: *mut c_void, len: usize, pages: *mut u8) -> c_int;
            fn munmap(address: *mut c_void, len: usize) -> c_int;
        }
        let page_bytes = getpagesize() as usize;
        let skipped = position % page_bytes as u64;
        let start = (position - skipped).cast_signed();
        let len = len + skipped as usize;
        let mut pages = vec![0_u8; len.div_ceil(page_bytes)];
        // SAFETY: The file is open, and the kernel chooses an unused address. The mapping is never accessed.
        let mapping =
            unsafe { mmap(null_mut(), len, PROT_NONE, MAP_SHARED, file.as_raw_fd(), start) };
        if mapping.addr() == usize::MAX {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: `pages` has one byte for each page of the mapping.
        let result = unsafe { mincore(mapping, len, pages.as_mut_ptr()) };
        let result = if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) };
        // SAFETY: Nothing else refers to the mapping.
        unsafe { munmap(mapping, len) };
        result.map(|()| pages.iter().all(|page| page & 1 == 1))
    }

    #[expect(unsafe_code, reason = "neither rustix nor socket2 supports this socket option")]
    pub(super) fn set_receive_window_max(socket: BorrowedFd<'_>, bytes: usize) -> io::Result<()> {
        // These values are the same on all architectures (`linux/in.h` and `linux/tcp.h`).
        const IPPROTO_TCP: c_int = 6;
        const TCP_WINDOW_CLAMP: c_int = 10;
        unsafe extern "C" {
            fn setsockopt(
                socket: c_int,
                level: c_int,
                name: c_int,
                value: *const c_void,
                len: u32,
            ) -> c_int;
        }
        let bytes = c_int::try_from(bytes).unwrap_or(c_int::MAX);
        let socket = socket.as_raw_fd();
        let value = (&raw const bytes).cast();
        let len = c_int::BITS / 8;
        // SAFETY: The socket is open, and `value` points to `len` bytes that the call only reads.
        let result = unsafe { setsockopt(socket, IPPROTO_TCP, TCP_WINDOW_CLAMP, value, len) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    #[expect(unsafe_code, reason = "rustix does not support this system call")]
    pub(super) fn write_back_range(
        file: &File,
        position: u64,
        bytes: u64,
        mode: WritebackMode,
    ) -> io::Result<()> {
        unsafe extern "C" {
            fn sync_file_range(file: c_int, position: i64, bytes: i64, flags: c_uint) -> c_int;
        }
        // The bits are SYNC_FILE_RANGE_WAIT_BEFORE, SYNC_FILE_RANGE_WRITE and SYNC_FILE_RANGE_WAIT_AFTER
        // (`linux/fs.h`).
        let flags = match mode {
            WritebackMode::Wait => 1,
            WritebackMode::Start => 2,
            WritebackMode::StartAndWait => 7,
        };
        let position = position.cast_signed();
        let bytes = bytes.cast_signed();
        // SAFETY: The file is open, and the call takes no pointers.
        let result = unsafe { sync_file_range(file.as_raw_fd(), position, bytes, flags) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    pub(super) fn is_supported_file_system(dir: &Path) -> io::Result<bool> {
        Ok(SUPPORTED_FILE_SYSTEMS.contains(&(statfs(dir)?.f_type as u32)))
    }

    pub(super) fn boot_and_mount_id(dir: &Path) -> io::Result<(String, u64)> {
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        let mount = statx(CWD, dir, AtFlags::empty(), MOUNT_ID_UNIQUE)?;
        if !is_supported_file_system(dir)? || mount.stx_mask & MOUNT_ID_UNIQUE.bits() == 0 {
            return super::unsupported();
        }
        Ok((boot_id.trim().to_owned(), mount.stx_mnt_id))
    }
}
