//! Removes dead ranges from the pages, and subtracts their bytes from their segments.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use parking_lot::RwLock;

use super::lookup::{in_memory, in_page};
use super::page::{Page, PageFile, Wanted};
use super::{Pages, share_bytes};
use crate::entry_index::EntryIndex;
use crate::format::fields::damaged;
use crate::range::Range;
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex};

/// Returns the number of ranges that died. After an error, only [`recount`] can go on.
pub(crate) fn settle(index: &RwLock<EntryIndex>) -> io::Result<usize> {
    let Some(file) = index.read().paging.file.clone() else { return Ok(0) };
    let groups = Vec::from_iter(index.read().paging.pages.keys().copied());
    // One damaged page must not keep the other groups from freeing space.
    Vec::from_iter(groups.into_iter().map(|group| settle_group(index, &file, group))).into_iter().sum()
}

fn settle_group(index: &RwLock<EntryIndex>, file: &PageFile, group: GroupId) -> io::Result<usize> {
    let (pages, live) = {
        let index = index.read();
        let live =
            index.groups.get(&group).into_iter().flat_map(|log| &log.ranges).filter(|it| it.is_paged());
        let pages = &index.paging.pages[&group];
        if live.clone().eq(pages.iter().map(|page| &page.range)) {
            return Ok(0);
        }
        (pages.clone(), Vec::from_iter(live.copied()))
    };
    let (mut kept, mut dead) = (Pages::new(), Vec::new());
    for page in pages {
        divide(file, &page, &live, &mut kept, &mut dead)?;
    }
    let mut index = index.write();
    for range in &dead {
        let covered = index.paging.covered.get_mut(&range.segment).ok_or_else(damaged)?;
        covered.paged_bytes = covered.paged_bytes.checked_sub(share_bytes(range)).ok_or_else(damaged)?;
    }
    index.use_pages(group, kept, false);
    Ok(dead.len())
}

fn divide(
    file: &PageFile,
    page: &Arc<Page>,
    live: &[Range],
    kept: &mut Pages,
    dead: &mut Vec<Range>,
) -> io::Result<()> {
    let mut rest = page.range;
    for part in live.iter().filter_map(|it| page.range.within(it)) {
        if rest.first < part.first {
            dead.extend(page.ranges(file, &Range { last: part.first.previous(), ..rest })?);
        }
        kept.push(if part == page.range { Arc::clone(page) } else { Arc::new(page.narrowed(file, &part)?) });
        rest.first = part.last.next();
    }
    if rest.first <= rest.last {
        dead.extend(page.ranges(file, &rest)?);
    }
    Ok(())
}

/// Reads all live rows instead, and restores the damaged pages. It writes nothing, so it works on a full disk.
pub(crate) fn recount(shared: &WalShared) -> io::Result<()> {
    let mut all = Vec::from_iter(shared.index.read().paging.pages.keys().map(|group| (*group, Pages::new())));
    let mut shares = HashMap::new();
    for (group, pages) in &mut all {
        let mut from = LogIndex(0);
        while let Ok(Some(part)) = in_memory(shared, *group, from, Wanted::Any(&Range::is_paged)) {
            let read = in_page(shared, &part, |page, file| {
                Ok((page.narrowed(file, &part)?, page.ranges(file, &part)?))
            })?;
            let Some((page, ranges)) = read else { continue };
            for range in ranges {
                *shares.entry(range.segment).or_default() += share_bytes(&range);
            }
            pages.push(Arc::new(page));
            from = part.last.next();
        }
    }
    let mut index = shared.index.write();
    index.paging.covered.values_mut().for_each(|it| it.paged_bytes = 0);
    index.paging.add_shares(shares);
    index.paging.is_outdated = true;
    all.into_iter().for_each(|(group, pages)| index.use_pages(group, pages, false));
    Ok(())
}
