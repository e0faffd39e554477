//! Joins the pages of a listing.

use lock_core::{Error, ErrorExt as _, Result};

use crate::backend::{ListedRecords, Page};

/// Reads all pages of a listing.
///
/// # Errors
///
/// The first error of `read_page`, or [`Protocol`](lock_core::ErrorKind::Protocol) if the listing does not advance.
///
/// # Cancel safety
///
/// This function is read-only and cancel safe.
pub async fn read_pages<V, F>(read_page: impl Fn(Option<String>) -> F) -> Result<ListedRecords<V>>
where
    F: Future<Output = Result<Page<V>>>,
{
    let mut records = ListedRecords::new();
    let mut snapshot_date = None;
    let mut cursor = None;
    loop {
        let mut page = read_page(cursor.clone()).await?;
        snapshot_date = snapshot_date.or(page.snapshot_date);
        if let Some(date) = snapshot_date {
            // By a later date, a lease that has been renewed since the snapshot would look expired.
            for read in page.records.values_mut().flatten() {
                read.stamp.date = Some(date);
            }
        }
        records.extend(page.records);
        if page.next.is_none() {
            return Ok(records);
        }
        // No timeout would end this loop.
        if page.next == cursor {
            return Err(Error::unexpected_reply("the server repeats a page of its listing; check any proxy before it"));
        }
        cursor = page.next;
    }
}
