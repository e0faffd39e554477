//! [`Reloading`]: a value that follows the files it was loaded from.

use std::borrow::Borrow;
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use futures_util::future::BoxFuture;

use super::last_accepted::LastAccepted;
use crate::open::credentials::{Credentials, CredentialsProvider};
use crate::support::input::likely_mistake::warn_of_credentials;
use crate::support::input::text_file;
use crate::types::sync::locked;
use crate::types::{Error, Result};

const MAX_FILE_BYTES: u64 = 1024 * 1024;

/// A value, such as a password or a TLS configuration, that is loaded again when one of its files has changed.
///
/// While the files cannot be loaded, as in the middle of a rotation, the last value stays in use. A pipe is never
/// read again. Clones share the value.
pub struct Reloading<T>(Arc<Shared<T>>);

struct Shared<T> {
    files: Vec<PathBuf>,
    load: Box<dyn Fn() -> Result<T> + Send + Sync>,
    state: Mutex<State<T>>,
    accepted: LastAccepted<Loaded<T>>,
}

/// A value and the number of loads before it, by which values such as TLS configurations can be compared.
#[derive(Clone)]
struct Loaded<T> {
    value: T,
    generation: u64,
}

impl<T> PartialEq for Loaded<T> {
    fn eq(&self, other: &Loaded<T>) -> bool {
        self.generation == other.generation
    }
}

struct State<T> {
    loaded: Loaded<T>,
    /// The version of each file before the value was loaded.
    versions: Vec<Option<Version>>,
    /// The failure that was logged last, until a load succeeds.
    failure: Option<String>,
}

/// The time alone is too coarse, and the contents alone would miss a file that was rewritten during a load.
#[derive(PartialEq)]
struct Version {
    modified: Option<SystemTime>,
    contents: Vec<u8>,
}

impl Version {
    /// Returns `None` for anything but a readable regular file.
    fn of(file: &Path) -> Option<Version> {
        let metadata = file.metadata().ok()?;
        if !metadata.is_file() {
            return None;
        }
        let contents = text_file::read(file, MAX_FILE_BYTES).ok()?;
        Some(Version { modified: metadata.modified().ok(), contents })
    }
}

impl<T: Clone + Send + 'static> Reloading<T> {
    /// Starts with `value`, which the caller has loaded from `files`. The errors of `load` are logged, so they must
    /// not contain secrets.
    pub fn new(value: T, files: Vec<PathBuf>, load: impl Fn() -> Result<T> + Send + Sync + 'static) -> Reloading<T> {
        // The files may have changed since the caller read them, so their versions are unknown.
        let versions = files.iter().map(|_| None).collect();
        let state = Mutex::new(State { loaded: Loaded { value, generation: 0 }, versions, failure: None });
        Reloading(Arc::new(Shared { files, load: Box::new(load), state, accepted: LastAccepted::default() }))
    }

    /// A value that depends on no file.
    pub fn fixed(value: T) -> Reloading<T> {
        Reloading::new(value, Vec::new(), || unreachable!("BUG: only a changed file causes a load"))
    }

    /// Returns the current value. The files are read on another thread, so that a slow disk delays no renewal.
    ///
    /// # Cancel safety
    ///
    /// A load that has begun is completed, and a later call gets its result.
    pub async fn current(&self) -> T {
        self.load().await.value
    }

    /// Like [`current`](Reloading::current), but reads the files on this thread.
    pub fn current_blocking(&self) -> T {
        self.load_blocking().value
    }

    /// Calls `attempt` with the current value, and if that fails, with the one that worked last.
    ///
    /// # Errors
    ///
    /// Those of `attempt`, which must succeed only if `server` has accepted the value.
    pub fn log_in<'a, R, E, F>(
        &'a self,
        server: &'a str,
        attempt: impl Fn(T) -> F + Send + 'a,
    ) -> BoxFuture<'a, Result<R, E>>
    where
        R: Send,
        E: Borrow<Error> + Send,
        F: Future<Output = Result<R, E>> + Send,
    {
        Box::pin(async move {
            let current = self.load().await;
            self.0.accepted.log_in(server, current, move |loaded| attempt(loaded.value)).await
        })
    }

    async fn load(&self) -> Loaded<T> {
        if !self.0.files.is_empty() {
            let this = self.clone();
            if let Ok(loaded) = tokio::task::spawn_blocking(move || this.load_blocking()).await {
                return loaded;
            }
        }
        locked(&self.0.state).loaded.clone()
    }

    fn load_blocking(&self) -> Loaded<T> {
        let mut state = locked(&self.0.state);
        // Read before the load, so that a change during it causes another.
        let versions: Vec<_> = self.0.files.iter().map(|file| Version::of(file)).collect();
        if versions == state.versions {
            return state.loaded.clone();
        }
        match (self.0.load)() {
            Ok(value) => {
                let loaded = Loaded { value, generation: state.loaded.generation + 1 };
                *state = State { loaded, versions, failure: None };
            }
            Err(error) => {
                let failure = Some(error.to_string());
                if state.failure != failure {
                    warn_of_credentials(format_args!(
                        "cannot reload the credentials, so the previous ones stay in use: {error}"
                    ));
                    state.failure = failure;
                }
            }
        }
        state.loaded.clone()
    }
}

impl Reloading<String> {
    /// Returns a provider of this password or token.
    pub fn into_provider(self) -> CredentialsProvider {
        CredentialsProvider::new(move || {
            let password = self.clone();
            async move { Ok::<_, Error>(Credentials::from_password(password.current().await)) }
        })
    }
}

impl<T> Clone for Reloading<T> {
    fn clone(&self) -> Reloading<T> {
        Reloading(self.0.clone())
    }
}

// The state is replaced only after `load` has returned.
impl<T> UnwindSafe for Reloading<T> {}
impl<T> RefUnwindSafe for Reloading<T> {}

impl<T> fmt::Debug for Reloading<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloading").field("files", &self.0.files).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// The number in a file, and the count of loads.
    fn number_in(file: &Path) -> (Reloading<u32>, Arc<AtomicU32>) {
        let loads = Arc::new(AtomicU32::new(0));
        let counter = loads.clone();
        let path = file.to_owned();
        let load = move || {
            counter.fetch_add(1, Ordering::SeqCst);
            let text = fs::read_to_string(&path).unwrap_or_default();
            text.parse().map_err(|_| Error::invalid_config("not a number"))
        };
        (Reloading::new(1, vec![file.to_owned()], load), loads)
    }

    #[tokio::test]
    async fn last_value_is_kept_while_the_file_is_unusable() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("number");
        let (number, _) = number_in(&file);
        fs::write(&file, "2").unwrap();
        assert_eq!(number.current().await, 2);
        fs::remove_file(&file).unwrap();
        assert_eq!(number.current().await, 2);
        fs::write(&file, "").unwrap();
        assert_eq!(number.current().await, 2);
        fs::write(&file, "3").unwrap();
        assert_eq!(number.current().await, 3);
    }

    #[test]
    fn unchanged_file_is_not_loaded_again() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "2").unwrap();
        let (number, loads) = number_in(file.path());
        assert_eq!([number.current_blocking(), number.current_blocking()], [2, 2]);
        assert_eq!(loads.load(Ordering::SeqCst), 1);
    }

    #[test]
    #[cfg(unix)]
    fn only_regular_files_are_read_again() {
        let (number, loads) = number_in(Path::new("/dev/null"));
        assert_eq!(number.current_blocking(), 1);
        assert_eq!(loads.load(Ordering::SeqCst), 0);
    }
}
