//! [`description`]: declares the handle types of the lock primitives.

/// Declares the handle type of a lock primitive, with the parts that all have in common: an owner,
/// a name, a share and [`LockOptions`](super::options::LockOptions).
macro_rules! description {
    ($(#[$doc:meta])* $description:ident) => {
        $(#[$doc])*
        pub struct $description<G: crate::client::locks::Guard = crate::client::locks::LockGuard> {
            owner: std::sync::Arc<crate::client::locks::handle::EngineHandle>,
            name: crate::Result<crate::LockName>,
            share: crate::Share,
            options: crate::client::locks::options::LockOptions,
            guard: std::marker::PhantomData<fn() -> G>,
        }

        impl<G: crate::client::locks::Guard> $description<G> {
            fn describe(
                owner: &std::sync::Arc<crate::client::locks::handle::EngineHandle>,
                name: crate::Result<crate::LockName>,
                share: crate::Share,
            ) -> Self {
                let options = crate::client::locks::options::LockOptions::new(owner.defaults());
                $description { owner: owner.clone(), name, share, options, guard: std::marker::PhantomData }
            }

            pub(super) fn acquisition(&self, share: crate::Share) -> crate::client::locks::acquisition::Acquisition<'_> {
                crate::client::locks::acquisition::Acquisition {
                    owner: &self.owner,
                    name: &self.name,
                    options: &self.options,
                    share,
                    value: None,
                }
            }
        }

        impl<G: crate::client::locks::Guard> crate::client::locks::options::HasOptions for $description<G> {
            fn options_mut(&mut self) -> &mut crate::client::locks::options::LockOptions {
                &mut self.options
            }
        }

        impl<G: crate::client::locks::Guard> Clone for $description<G> {
            fn clone(&self) -> Self {
                $description {
                    owner: self.owner.clone(),
                    name: self.name.clone(),
                    share: self.share,
                    options: self.options.clone(),
                    guard: std::marker::PhantomData,
                }
            }
        }

        impl<G: crate::client::locks::Guard> std::fmt::Debug for $description<G> {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($description))
                    .field("name", &self.name)
                    .field("share", &self.share)
                    .field("options", &self.options)
                    .finish_non_exhaustive()
            }
        }
    };
}

pub(super) use description;
