//! Keeps the generated parts of the manual up to date: tests compare them with the code, and can rewrite
//! them.

use std::fs;
use std::path::{Path, PathBuf};

const REWRITE: &str = "HELIX_REWRITE=1 cargo test --lib up_to_date";

fn path_of(page: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs").join(page)
}

/// Checks a generated page, or writes it if `HELIX_REWRITE` is set.
pub(crate) fn check_page(page: &str, text: &str) {
    if std::env::var_os("HELIX_REWRITE").is_some() {
        fs::write(path_of(page), text).expect("the page can be written");
    }
    let found = fs::read_to_string(path_of(page)).unwrap_or_default();
    assert!(found == text, "docs/{page} is out of date: run {REWRITE}");
}

/// Checks a generated table between the two comments with its name, or writes it if `HELIX_REWRITE` is set.
pub fn check_table(page: &str, name: &str, table: &str) {
    let begin = format!("<!-- {name}: begin; {REWRITE} -->\n");
    let end = format!("<!-- {name}: end -->\n");
    let text = fs::read_to_string(path_of(page)).expect("the page is there");
    let (before, rest) = text.split_once(&begin).expect("the page has the comment before the table");
    let (_, after) = rest.split_once(&end).expect("the page has the comment after the table");
    check_page(page, &[before, &begin, table, &end, after].concat());
}
