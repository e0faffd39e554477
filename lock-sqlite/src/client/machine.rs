//! The machine's identity, boot ID, boot-time clock and supported file systems.

use std::path::Path;

use lock_core::{Error, Result};

use crate::error::invalid_file;

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("the SQLite store needs Linux or macOS; disable the `sqlite` feature");

/// The current machine and boot. Times in the file are comparable only within one boot of one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Machine {
    /// The kernel's random identity of this boot.
    pub(crate) boot: String,
    /// The machine's identity across boots; `None` if it has none, as on macOS and in many containers.
    pub(crate) id: Option<String>,
    /// The identity of the lock file on its disk; `None` where an earlier version of this program
    /// did not record it.
    pub(crate) place: Option<String>,
}

impl Machine {
    /// Identifies this machine, with the lock file identified by `place`. Fails in a time namespace with a boot-time
    /// offset, or if the kernel has no boot ID.
    pub(crate) fn current(place: &str) -> Result<Machine> {
        let offsets = std::fs::read_to_string("/proc/self/timens_offsets").unwrap_or_default();
        if has_boottime_offset(&offsets) {
            return Err(Error::invalid_config(
                "the sqlite: store cannot run in a time namespace with a boottime offset: lease expiry uses the \
                 machine's boot-time clock",
            ));
        }
        let boot = boot_id()?;
        let id = ["/etc/machine-id", "/var/lib/dbus/machine-id"].iter().find_map(|path| {
            let id = std::fs::read_to_string(path).ok()?;
            let id = id.trim();
            (id.len() == 32 && id.bytes().all(|b| b.is_ascii_hexdigit())).then(|| id.into())
        });
        Ok(Machine { boot, id, place: Some(place.into()) })
    }

    /// True if times written on `other` are comparable here. One kernel has one clock, whatever the machine IDs of its
    /// containers. After a reboot, the machine ID decides. If either side has none, the file's identity decides: a
    /// local disk belongs to one machine, so a file that is not a copy was already on this one.
    pub(crate) fn shares_clock_with(&self, other: &Machine) -> bool {
        let is_same_file = other.place.is_some() && self.place == other.place;
        self.boot == other.boot
            || match (&self.id, &other.id) {
                (Some(here), Some(there)) => here == there,
                (None, None) => is_same_file || other.place.is_none(),
                _ => is_same_file,
            }
    }
}

/// Reads lines such as `boottime 1000 0`.
fn has_boottime_offset(offsets: &str) -> bool {
    offsets.lines().any(|line| {
        let mut fields = line.split_whitespace();
        fields.next() == Some("boottime") && fields.any(|word| word != "0")
    })
}

/// The kernel's random identity of this boot.
#[cfg(target_os = "linux")]
fn boot_id() -> Result<String> {
    const SOURCE: &str = "/proc/sys/kernel/random/boot_id";
    checked_boot_id(
        SOURCE,
        "mount /proc, and remove ProcSubset=pid from a systemd unit",
        std::fs::read_to_string(SOURCE),
    )
}

/// The kernel's random identity of this boot. `kern.boottime` would change when the clock is set.
#[cfg(target_os = "macos")]
fn boot_id() -> Result<String> {
    use sysctl::Sysctl as _;

    const SOURCE: &str = "kern.bootsessionuuid";
    checked_boot_id(
        SOURCE,
        "allow this process to read it",
        sysctl::Ctl::new(SOURCE).and_then(|value| value.value_string()),
    )
}

fn checked_boot_id(
    source: &str,
    remedy: &str,
    read: Result<String, impl std::error::Error + Send + Sync + 'static>,
) -> Result<String> {
    let missing = || {
        Error::invalid_config(format!(
            "the sqlite: store needs {source} to detect leases from before a reboot; {remedy}"
        ))
    };
    let id = read.map_err(|error| missing().with_source(error))?;
    // An empty ID would be the same after every reboot.
    Some(id.trim().to_owned()).filter(|id| !id.is_empty()).ok_or_else(missing)
}

/// The boot-time clock, in nanoseconds: it never steps, and counts while the machine is suspended.
#[cfg(target_os = "linux")]
pub(crate) fn boot_time() -> i64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    time.tv_sec.saturating_mul(1_000_000_000).saturating_add(time.tv_nsec)
}

/// The boot-time clock, in nanoseconds: it never steps, and counts while the machine is suspended.
#[cfg(target_os = "macos")]
pub(crate) fn boot_time() -> i64 {
    // Apple derives `CLOCK_MONOTONIC` from the wall clock, and the raw one from the hardware counter.
    let clock = nix::time::ClockId::from_raw(nix::libc::CLOCK_MONOTONIC_RAW);
    let time = clock.now().expect("BUG: every macOS that Rust supports has this clock");
    time.tv_sec().saturating_mul(1_000_000_000).saturating_add(time.tv_nsec())
}

/// Refuses a file system that other machines may write to. `real` is `path` without symbolic links.
#[cfg(target_os = "linux")]
pub(crate) fn check_filesystem(path: &Path, real: &Path) -> Result<()> {
    // A failed probe only weakens the guarantees.
    let Ok(lock_core::Filesystem::Shared(name)) = lock_core::Filesystem::of(real) else { return Ok(()) };
    let what = format!(
        "is on {name}, which other machines may write to; the sqlite: store needs a local file system \
         because lease expiry uses one machine's clock"
    );
    Err(invalid_file(path, what))
}

/// Refuses every file system but the native ones. `real` is `path` without symbolic links.
#[cfg(target_os = "macos")]
pub(crate) fn check_filesystem(path: &Path, real: &Path) -> Result<()> {
    let found = nix::sys::statfs::statfs(real)
        .map_err(|failed| crate::error::classify_path(path, &failed.into(), "cannot inspect the file system"))?;
    check_macos_filesystem(path, found.filesystem_type_name())
}

/// The others are shared or unjournaled, or make SQLite use a locking method without a write-ahead log.
#[cfg(any(target_os = "macos", test))]
fn check_macos_filesystem(path: &Path, name: &str) -> Result<()> {
    match name {
        "apfs" | "hfs" => Ok(()),
        _ => {
            Err(invalid_file(path, format!("is on {name}; on macOS, put the lock file on a local APFS or HFS+ volume")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(boot: &str, id: Option<&str>) -> Machine {
        at("here", boot, id)
    }

    fn at(place: &str, boot: &str, id: Option<&str>) -> Machine {
        Machine { boot: boot.into(), id: id.map(Into::into), place: Some(place.into()) }
    }

    #[test]
    fn boottime_offset_is_detected() {
        assert!(!has_boottime_offset(""));
        assert!(!has_boottime_offset("monotonic  7 0\nboottime  0 0\n"));
        assert!(has_boottime_offset("monotonic  0 0\nboottime  1000 0\n"));
        assert!(has_boottime_offset("boottime  -1 999999999\n"));
        assert!(has_boottime_offset("boottime 0 5"));
    }

    #[test]
    fn same_boot_implies_same_machine() {
        assert!(machine("b", Some("x")).shares_clock_with(&machine("b", Some("y"))));
        assert!(machine("b", None).shares_clock_with(&machine("b", Some("y"))));
    }

    #[test]
    fn machine_id_decides_after_a_reboot() {
        assert!(machine("b", Some("x")).shares_clock_with(&machine("c", Some("x"))));
        assert!(!machine("b", Some("x")).shares_clock_with(&machine("c", Some("y"))));
    }

    #[test]
    fn file_identity_decides_without_a_machine_id() {
        assert!(machine("b", None).shares_clock_with(&machine("c", None)));
        assert!(machine("b", Some("x")).shares_clock_with(&machine("c", None)));
        assert!(machine("b", None).shares_clock_with(&machine("c", Some("x"))));
        assert!(!machine("b", None).shares_clock_with(&at("elsewhere", "c", None)));
        assert!(!machine("b", None).shares_clock_with(&at("elsewhere", "c", Some("x"))));
        assert!(!machine("b", Some("x")).shares_clock_with(&at("elsewhere", "c", None)));
        let earlier = |id: Option<&str>| Machine { place: None, ..machine("c", id) };
        assert!(machine("b", None).shares_clock_with(&earlier(None)));
        assert!(!machine("b", None).shares_clock_with(&earlier(Some("x"))));
    }

    #[test]
    fn boot_time_is_monotonic() {
        let earlier = boot_time();
        assert!(earlier > 0 && boot_time() >= earlier);
    }

    #[test]
    fn empty_boot_id_is_refused() {
        let check = |text: &str| checked_boot_id("source", "remedy", Ok::<_, std::io::Error>(text.to_owned()));
        assert_eq!(check("8A1F\n").unwrap(), "8A1F");
        assert!(check("\n").unwrap_err().to_string().contains("needs source"));
    }

    #[test]
    fn macos_accepts_only_its_native_file_systems() {
        let check = |name| check_macos_filesystem(Path::new("locks.db"), name);
        assert!(check("apfs").is_ok() && check("hfs").is_ok());
        for name in ["nfs", "smbfs", "afpfs", "webdav", "macfuse", "msdos", "exfat"] {
            assert!(check(name).unwrap_err().to_string().contains(name));
        }
    }
}
