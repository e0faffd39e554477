//! Runs the code of `docs/guides/recipes.md`. Each module starts with the printed code, followed by its tests.

mod election;
mod readiness;
mod scheduler;
mod shard;
#[cfg(all(feature = "postgres", feature = "sqlx-pool"))]
mod transactions;

#[test]
fn guide_prints_the_tested_code() {
    let guide = include_str!("../../docs/guides/recipes.md");
    let modules = [
        include_str!("election.rs"),
        include_str!("readiness.rs"),
        include_str!("scheduler.rs"),
        include_str!("shard.rs"),
        include_str!("transactions.rs"),
    ];
    for module in modules {
        let (_title, code) = module.split_once("\n\n").unwrap();
        let (recipe, _tests) = code.split_once("\n// End of the recipe.\n").unwrap();
        assert!(guide.contains(recipe), "docs/guides/recipes.md lacks:\n{recipe}");
    }
}
