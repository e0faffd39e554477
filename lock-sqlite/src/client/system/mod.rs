//! What the store asks of the operating system: its identity, its boot-time clock, and facts about a file system.
//!
//! Each system's module has the same functions. `unix` has those that Linux and macOS share.

mod checks;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(target_os = "linux")]
pub(crate) use self::linux::*;
#[cfg(target_os = "macos")]
pub(crate) use self::macos::*;
#[cfg(unix)]
pub(crate) use self::unix::*;
#[cfg(windows)]
pub(crate) use self::windows::*;

#[cfg(not(any(target_os = "linux", target_os = "macos", windows)))]
compile_error!("the SQLite store needs Linux, macOS or Windows; disable the `sqlite` feature");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_time_is_monotonic() {
        let earlier = boot_time();
        assert!(earlier > 0 && boot_time() >= earlier);
    }
}
