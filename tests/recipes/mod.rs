//! Runs the code of the guides.
//!
//! Each module starts with the printed code, followed by its tests. The longest recipes are files of an example.

mod cache;
#[cfg(all(target_os = "linux", feature = "etcd", feature = "postgres", feature = "redis", feature = "zk"))]
mod comparison;
mod election;
mod pool;
// The command's default features enable Redis in plain `cargo test`, which must need no server.
#[cfg(all(target_os = "linux", feature = "redis", feature = "redis-connection"))]
mod profiles;
mod readiness;
mod scheduler;
mod shard;
mod shared_shards;
#[cfg(all(feature = "postgres", feature = "sqlx-pool"))]
mod transactions;

#[test]
fn guide_prints_the_tested_code() {
    let recipes = include_str!("../../docs/guides/recipes.md");
    let elections = include_str!("../../docs/guides/leader-election.md");
    let services = include_str!("../../docs/guides/services.md");
    let configuration = include_str!("../../docs/guides/configuration.md");
    let testing = include_str!("../../docs/guides/testing.md");
    let modules = [
        (configuration, include_str!("profiles.rs")),
        (testing, include_str!("comparison.rs")),
        (services, include_str!("pool.rs")),
        (elections, include_str!("election.rs")),
        (elections, include_str!("readiness.rs")),
        (recipes, include_str!("scheduler.rs")),
        (recipes, include_str!("shard.rs")),
    ];
    for (guide, module) in modules {
        let (_title, code) = module.split_once("\n\n").unwrap();
        let (recipe, _tests) = code.split_once("\n// End of the recipe.\n").unwrap();
        assert!(guide.contains(recipe), "the guide lacks:\n{recipe}");
    }
    for file in [include_str!("../../examples/cache/recipe.rs"), include_str!("../../examples/shards/recipe.rs")] {
        let (_title, recipe) = file.split_once("\n\n").unwrap();
        assert!(recipes.contains(&recipe.replace("pub(crate) ", "")), "the guide lacks:\n{recipe}");
    }
}
