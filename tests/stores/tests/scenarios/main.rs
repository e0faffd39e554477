//! Scenarios that run through the facade on several stores.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

/// Makes one test per store from a function that takes the store's name, so that a name filter
/// selects a store. Attributes, such as `#[ignore]`, apply to each of them.
macro_rules! per_store {
    ($(#[$attribute:meta])* $function:ident: $($store:ident),+) => {
        mod $function {
            per_store!(@tests [$(#[$attribute])*] $function: $($store),+);
        }
    };
    (@tests $attributes:tt $function:ident: $($store:ident),+) => {
        $(per_store!(@test $attributes $function $store);)+
    };
    (@test [$($attribute:tt)*] $function:ident $store:ident) => {
        #[tokio::test(flavor = "multi_thread")]
        $($attribute)*
        async fn $store() {
            super::$function(stringify!($store)).await;
        }
    };
}

mod blocking;
mod clusters;
mod fencing;
mod holders;
mod redlock;
mod turns;
