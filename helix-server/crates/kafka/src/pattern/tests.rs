use super::*;

fn matches(text: &str, alphabet: Alphabet, names: &[&str]) -> Result<Vec<bool>, PatternError> {
    let (expression, mut goes_on) = (Expression::new(text, alphabet), || true);
    let mut search = expression.search(&mut goes_on)?;
    names.iter().map(|name| search.selects(name, |_| true)).collect()
}

/// `scripts/differential --patterns` runs this on a much larger table.
#[test]
fn patterns_mean_what_they_mean_in_re2j() {
    let larger = std::env::var("HELIX_RE2J_ANSWERS").map(|path| std::fs::read_to_string(path).unwrap());
    let mut different = Vec::new();
    for line in larger.as_deref().unwrap_or(include_str!("re2j.jsonl")).lines() {
        let (text, is_valid, hits, misses): (String, bool, Vec<String>, Vec<String>) =
            serde_json::from_str(line).unwrap();
        for alphabet in [Alphabet::Ascii, Alphabet::Unicode] {
            let all =
                hits.iter().map(|it| (it.as_str(), true)).chain(misses.iter().map(|it| (it.as_str(), false)));
            let (names, expected): (Vec<_>, Vec<_>) =
                all.filter(|(name, _)| alphabet == Alphabet::Unicode || name.is_ascii()).unzip();
            match matches(&text, alphabet, &names) {
                Ok(found) if is_valid && found == expected => {}
                Err(PatternError::Syntax(_)) if !is_valid => {}
                found => different.push(format!("{line} in {alphabet:?}: {found:?}")),
            }
        }
    }
    assert!(different.is_empty(), "{} differences:\n{}", different.len(), different.join("\n"));
}

#[test]
fn patterns_that_expand_too_far_are_refused() {
    let refusal = |text: &str| matches(text, Alphabet::Unicode, &[]).err();
    assert_eq!(refusal(&r"\w".repeat(500_000)), Some(PatternError::TooLong));
    for text in [
        "(a{1000}){1000}".to_owned(),
        "(a{1000}){200}".to_owned(),
        "((){1000}){1000}".to_owned(),
        r"\pL{1000}".to_owned(),
        format!("[{}]", r"\pL".repeat(1000)),
        r"(?i)[\0-\x{10FFFF}]".repeat(100),
        "(".repeat(30_000),
        format!("a{}", "*(?i)".repeat(5000)),
        "[:".repeat(16_000),
    ] {
        assert_eq!(refusal(&text), Some(PatternError::TooLarge), "{text:.30}");
    }
}

#[test]
fn large_patterns_for_topics_are_accepted() {
    let list: Vec<String> = (0..1500).map(|number| format!("shop.orders-{number}")).collect();
    let nested = format!("{}shop.*{}", "(x|y?".repeat(99), ")".repeat(99));
    for text in [
        list.join("|"),
        nested,
        r"[\pL\pN.-]{2,1000}".to_owned(),
        format!("(?i)shop{}", r"[\s\S]?".repeat(300)),
    ] {
        assert_eq!(matches(&text, Alphabet::Ascii, &["shop.orders-1499", "s"]), Ok(vec![true, false]));
    }
}

#[test]
fn a_search_can_stop_within_a_name_and_skips_hidden_ones() {
    let (expression, name, mut goes_on) =
        (Expression::new(".*a.{1000}", Alphabet::Ascii), "a".repeat(2000), || false);
    let mut search = expression.search(&mut goes_on).unwrap();
    assert_eq!(search.selects(&name, |_| false), Ok(false));
    assert_eq!(search.selects(&name, |_| true), Err(PatternError::TooSlow));
}
