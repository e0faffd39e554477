//! Scenarios that run through the facade on several stores.

/// Makes one test per store from a function that takes the store's name, so that a name filter
/// selects a store. Attributes, such as `#[ignore]`, apply to all stores before the function's name,
/// and to one store before that store's name.
macro_rules! per_store {
    ($(#[$attribute:meta])* $function:ident: $($stores:tt)+) => {
        mod $function {
            per_store!(@tests [$(#[$attribute])*] $function: $($stores)+);
        }
    };
    (@tests $attributes:tt $function:ident: $($(#[$own:meta])* $store:ident),+) => {
        $(per_store!(@test $attributes $function $(#[$own])* $store);)+
    };
    (@test [$($attribute:tt)*] $function:ident $(#[$own:meta])* $store:ident) => {
        #[tokio::test(flavor = "multi_thread")]
        $($attribute)*
        $(#[$own])*
        async fn $store() {
            super::$function(stringify!($store)).await;
        }
    };
}

mod blocking;
mod callers;
mod clusters;
mod connections;
mod defaults;
mod diagnosis;
mod exits;
mod faults;
mod fence_condition;
mod fence_moves;
mod fence_sql;
mod fence_trial;
mod fencing;
mod fresh_names;
mod holders;
mod listing;
mod manual;
mod opening;
mod permits;
mod redlock;
mod waiters;
