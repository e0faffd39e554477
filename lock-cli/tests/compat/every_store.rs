//! The list of tests that run on every store.

/// Defines the tests that every store has. `$tier` applies to those that need no released command.
macro_rules! store_tests {
    ($store:ty $(, #[$tier:meta])?) => {
        #[test]
        $(#[$tier])?
        fn stored_formats_are_kept() {
            $crate::compat::stored::formats_are_kept::<$store>();
        }

        #[test]
        $(#[$tier])?
        fn run_records_and_waiters_are_kept() {
            $crate::compat::records::fixtures_are_read::<$store>();
        }

        #[test]
        #[ignore = "full tier"]
        fn last_release_writes_its_fixture() {
            $crate::compat::stored::fixture_is_genuine::<$store>();
        }

        #[test]
        #[ignore = "full tier"]
        fn last_release_reads_its_records_fixture() {
            $crate::compat::records::fixture_is_genuine::<$store>();
        }

        #[test]
        #[ignore = "full tier"]
        fn last_release_and_this_version_exclude_each_other() {
            $crate::compat::side_by_side::with_last_release::<$store>();
        }

        #[test]
        #[ignore = "full tier"]
        fn mixed_fleets_share_a_busy_name() {
            $crate::compat::fleets::versions_share::<$store>();
        }
    };
}
pub(crate) use store_tests;
