//! Bugs that other lock libraries had, and the tests that would find them here.

/// The repository, its issue number, the bug, and the test that would catch it.
pub(crate) const KNOWN_BUGS: &[(&str, u32, &str, &str)] = &[
    (
        "etcd-io/etcd",
        11456,
        "a waiter was granted the lock after its own lease had expired",
        "waiter_requeues_on_a_new_session",
    ),
    (
        "etcd-io/etcd",
        19597,
        "a waiter kept waiting after its session had ended",
        "a_waiter_notices_the_end_of_its_session_and_takes_a_new_place",
    ),
    (
        "etcd-io/etcd",
        22082,
        "an unlock that was sent again freed a newer lock of the same session",
        "by_an_earlier_holder_of_the_same_handle_does_not_free_a_newer_lock",
    ),
    ("etcd-io/etcd", 10111, "the lock was granted to a cancelled caller", "of_a_waiting_acquire_leaves_no_place"),
    (
        "apache/curator",
        1121,
        "the lock was taken by a node of an old session, which was about to end",
        "a_waiter_whose_session_ends_takes_a_new_place_and_is_served",
    ),
    ("apache/curator", 727, "a holder was not notified of its lost lock", "comes_to_all_guards_when_the_sessions_end"),
    (
        "apache/curator",
        1193,
        "a release that failed was forgotten, and its node stayed",
        "that_fails_goes_on_in_the_background",
    ),
    (
        "go-zookeeper/zk",
        144,
        "a node was leaked when the reply to its creation was lost",
        "a_lost_reply_of_a_try_is_given_back_soon",
    ),
    ("python-zk/kazoo", 732, "a waiter that gave up stayed in the queue", "a_lost_reply_to_a_waiter_leaves_no_place"),
    ("redisson/redisson", 775, "renewals stopped after one error", "is_averted_when_the_store_answers_again_in_time"),
    ("redisson/redisson", 1626, "a lock was renewed after its release", "of_a_released_guard_does_not_take_it_back"),
    ("redisson/redisson", 5698, "some of many locks were renewed too late", "keeps_many_guards_beyond_their_ttl"),
    (
        "mike-marcacci/node-redlock",
        296,
        "a lock was returned that had expired in transit",
        "expired_grant_is_released_and_requested_again",
    ),
    (
        "SPSCommerce/redlock-py",
        3,
        "the remaining validity was miscalculated",
        "validity_counts_from_sending_and_ends_a_margin_early",
    ),
    ("go-redsync/redsync", 72, "the slowest member kept an orphaned lock", "slowest_member_is_not_awaited"),
    ("leandromoreira/redlock-rb", 36, "a lost lock was extended", "of_an_ended_lease_is_refused"),
    ("redis/redis-py", 416, "tasks shared a token, and freed each other's locks", "by_a_stranger_changes_nothing"),
    (
        "lukas-krecan/ShedLock",
        231,
        "expiry depended on the clients' clocks",
        "a_stepped_wall_clock_neither_frees_nor_pins_a_lock",
    ),
    (
        "pgbouncer/pgbouncer",
        102,
        "a lock stayed with a session that others used next",
        "a_pooler_is_found_out_and_said",
    ),
    (
        "madelson/DistributedLock",
        133,
        "the loss of the connection was not noticed",
        "comes_to_all_guards_when_the_sessions_end",
    ),
];
