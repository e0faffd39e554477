//! Runs the code of the guides to recipes, leader election, fencing and services.
//!
//! Each module starts with the printed code, followed by its tests.

mod election;
mod pool;
mod readiness;
mod scheduler;
mod shard;
#[cfg(all(feature = "postgres", feature = "sqlx-pool"))]
mod transactions;

#[test]
fn guide_prints_the_tested_code() {
    let recipes = include_str!("../../docs/guides/recipes.md");
    let elections = include_str!("../../docs/guides/leader-election.md");
    let fencing = include_str!("../../docs/guides/fencing.md");
    let services = include_str!("../../docs/guides/services.md");
    let modules = [
        (services, include_str!("pool.rs")),
        (elections, include_str!("election.rs")),
        (elections, include_str!("readiness.rs")),
        (recipes, include_str!("scheduler.rs")),
        (recipes, include_str!("shard.rs")),
        (fencing, include_str!("transactions.rs")),
    ];
    for (guide, module) in modules {
        let (_title, code) = module.split_once("\n\n").unwrap();
        let (recipe, _tests) = code.split_once("\n// End of the recipe.\n").unwrap();
        assert!(guide.contains(recipe), "the guide lacks:\n{recipe}");
    }
}
