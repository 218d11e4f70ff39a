//! Keeps the generated parts of the manual up to date: tests compare them with the code, and can rewrite
//! them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const REWRITE: &str = "HELIX_REWRITE=1 cargo test -p helix-server --lib up_to_date";

fn path_of(page: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(page)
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
pub(crate) fn check_table(page: &str, name: &str, table: &str) {
    let begin = format!("<!-- {name}: begin; {REWRITE} -->\n");
    let end = format!("<!-- {name}: end -->\n");
    let text = fs::read_to_string(path_of(page)).expect("the page is there");
    let (before, rest) = text.split_once(&begin).expect("the page has the comment before the table");
    let (_, after) = rest.split_once(&end).expect("the page has the comment after the table");
    check_page(page, &[before, &begin, table, &end, after].concat());
}

/// Adds the names of the bugs that are planted in a file, or below a directory.
fn find_planted(path: &Path, bugs: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("the directory can be read") {
            find_planted(&entry.expect("the entry can be read").path(), bugs);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let code = fs::read_to_string(path).expect("the file can be read");
        let calls = code.split("planted(\"").skip(1);
        bugs.extend(calls.filter_map(|call| call.split_once('"')).map(|(name, _)| name.to_owned()));
    }
}

#[test]
fn table_of_planted_bugs_is_up_to_date() {
    let mut planted = BTreeSet::new();
    for sources in ["../helix-raft/src", "../helix-wal/src", "src"] {
        find_planted(&Path::new(env!("CARGO_MANIFEST_DIR")).join(sources), &mut planted);
    }
    let page = fs::read_to_string(path_of("development.md")).expect("the page is there");
    let rows = page.lines().skip_while(|line| *line != "| bug | effect |").skip(2);
    let listed: BTreeSet<String> = rows.map_while(|row| row.split('`').nth(1)).map(str::to_owned).collect();
    let differing: Vec<_> = planted.symmetric_difference(&listed).collect();
    assert!(differing.is_empty(), "add or remove these planted bugs in docs/development.md: {differing:?}");
}
