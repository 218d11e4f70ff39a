//! Long lists are answered page by page.

use serde::{Deserialize, Deserializer, Serialize};

/// Rows of a page.
const PAGE_ROWS: usize = 50;

/// Which part of a list the user wants to see.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Wanted {
    /// A part of the name, in lower case.
    #[serde(deserialize_with = "lower_case")]
    pub(crate) filter: String,
    /// The number of the page, from 0 on.
    pub(crate) page: usize,
    pub(crate) sort: Order,
}

/// What a list is sorted by. Numbers begin with the largest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Order {
    #[default]
    Name,
    Messages,
    /// With object storage, and without.
    Size,
    Disk,
    Written,
    Read,
    Lag,
}

fn lower_case<'de, D: Deserializer<'de>>(text: D) -> Result<String, D::Error> {
    Ok(String::deserialize(text)?.trim().to_lowercase())
}

impl Wanted {
    pub(crate) fn names(&self, name: &str) -> bool {
        self.filter.is_empty() || name.to_lowercase().contains(&self.filter)
    }
}

/// One page of a list.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Page<T> {
    pub(crate) rows: Vec<T>,
    /// The number of this page. It is lower than requested if the list has become shorter.
    pub(crate) page: usize,
    pub(crate) pages: usize,
    /// Rows of all pages.
    pub(crate) total: usize,
}

impl<T> Page<T> {
    /// Cuts a page out of all rows.
    pub(crate) fn of(all: Vec<T>, wanted: usize) -> Self {
        let (total, pages) = (all.len(), all.len().div_ceil(PAGE_ROWS).max(1));
        let page = wanted.min(pages - 1);
        let rows = all.into_iter().skip(page * PAGE_ROWS).take(PAGE_ROWS).collect();
        Self { rows, page, pages, total }
    }

    /// The same page with other rows.
    pub(crate) fn map<U>(self, row: impl FnMut(T) -> U) -> Page<U> {
        let Self { rows, page, pages, total } = self;
        Page { rows: rows.into_iter().map(row).collect(), page, pages, total }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_beyond_the_end_is_the_last_one() {
        let last = Page::of((0..120).collect(), 7);
        assert_eq!((last.page, last.pages, last.total), (2, 3, 120));
        assert_eq!(last.rows, (100..120).collect::<Vec<_>>());
        assert_eq!(Page::of(Vec::<i32>::new(), 1), Page { rows: Vec::new(), page: 0, pages: 1, total: 0 });
    }

    #[test]
    fn a_filter_ignores_case() {
        let wanted: Wanted = serde_json::from_str(r#"{"filter": " Ord"}"#).unwrap();
        assert!(wanted.names("my-ORDERS") && !wanted.names("payments"));
        assert!(Wanted::default().names("anything"));
    }
}
