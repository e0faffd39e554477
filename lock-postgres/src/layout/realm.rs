//! [`RealmId`]: the ID in the meta table, which remembers where it was created.

use std::fmt;

use lock_core::random;

/// The 32 hexadecimal digits in the meta table's `realm` column.
///
/// A table can also have an ID whose digits are all random. Such an ID matches its table's origin
/// with a probability of 2^-32. The script in `schema` builds IDs in the same way as [`RealmId::fresh`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct RealmId {
    /// The cluster's system identifier, for roles that may not read it. Zero if the creator could not.
    system: i64,
    random: u32,
    /// `random` plus the table's [`origin`], which a dump or a template database does not preserve.
    check: u32,
}

/// The OID of the current database, without privileges on `pg_database`.
pub(crate) const DATABASE_OID: &str = "reverse(split_part(reverse(pg_relation_filepath('pg_class')), '/', 2))::bigint";

/// SQL for a number that identifies the lease table within its cluster, or null if the table is missing.
pub(crate) fn origin() -> String {
    format!("((to_regclass('{{t}}')::oid::bigint + 65599 * {DATABASE_OID}) % 4294967296)")
}

impl RealmId {
    fn parse(id: &str) -> Option<RealmId> {
        Some(RealmId {
            system: u64::from_str_radix(id.get(..16)?, 16).ok()?.cast_signed(),
            random: u32::from_str_radix(id.get(16..24)?, 16).ok()?,
            check: u32::from_str_radix(id.get(24..).filter(|check| check.len() == 8)?, 16).ok()?,
        })
    }

    /// The successor of `id`. `system` is the identifier that this role can read, or empty.
    pub(crate) fn fresh(id: &str, system: &str, origin: u32) -> RealmId {
        let recorded = RealmId::parse(id).filter(|id| id.is_from(origin)).map_or(0, |id| id.system);
        let [a, b, c, d, ..] = random::bits128().to_le_bytes();
        let random = u32::from_le_bytes([a, b, c, d]);
        RealmId { system: system.parse().unwrap_or(recorded), random, check: random.wrapping_add(origin) }
    }

    fn is_from(self, origin: u32) -> bool {
        self.check == self.random.wrapping_add(origin)
    }

    /// Returns true if `id` shows that its data was copied within the cluster, or moved by `pg_upgrade`.
    pub(crate) fn has_moved(id: &str, system: &str, origin: u32) -> bool {
        let Some(id) = RealmId::parse(id) else { return false };
        match system.parse::<i64>() {
            _ if id.system == 0 => !id.is_from(origin),
            Ok(system) if system == id.system => !id.is_from(origin),
            Ok(_) => id.is_from(origin),
            Err(_) => false,
        }
    }

    /// The realm's text. It includes the system identifier, so a copy in another cluster is a new realm.
    pub(crate) fn realm_text(id: &str, system: &str, origin: u32) -> String {
        match RealmId::parse(id) {
            Some(parsed) if parsed.system == 0 => format!("postgres:{id}"),
            _ if !system.is_empty() => format!("postgres:{system}-{id}"),
            Some(parsed) if parsed.is_from(origin) => format!("postgres:{}-{id}", parsed.system),
            _ => format!("postgres:{id}"),
        }
    }
}

impl fmt::Display for RealmId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:08x}{:08x}", self.system, self.random, self.check)
    }
}
