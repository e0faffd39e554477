//! [`RedisUser`]: a user with exactly the documented privileges.

/// A user with the documented privileges for locks, readers, permits and guarantees.
#[derive(Clone, Copy, Debug)]
pub struct RedisUser;

const RULES: &str = "--user app on >secret resetkeys resetchannels -@all ~lock:* &lock:* \
    +evalsha +eval +script|load +get +mget +set +del +exists +incr +incrby +pexpire +pttl +rename +publish \
    +subscribe +unsubscribe +scan +select +ping \
    +type +time +zadd +zcard +zrange +zrangebyscore +zrem +zscore +hset +hget +hdel +hvals +info +config|get";

impl RedisUser {
    /// Server settings that create the user. `more` follows: further privileges, then other settings.
    pub fn settings<'a>(more: &[&'a str]) -> Vec<&'a str> {
        RULES.split(' ').chain(more.iter().copied()).collect()
    }

    /// This URL with the user's login.
    pub fn login(url: &str) -> String {
        url.replacen("://", "://app:secret@", 1)
    }
}
