//! The classes of characters that RE2/J knows.

use std::sync::LazyLock;

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

/// The characters that names can have. Classes keep only these, which makes most of them much smaller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alphabet {
    Ascii,
    Unicode,
}

const CATEGORIES: &str = "\
    Cc Cf Co L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs";
const SCRIPTS: &str = "\
    Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese Buhid \
    Canadian_Aboriginal Carian Cham Cherokee Common Coptic Cuneiform Cypriot Cyrillic Deseret Devanagari \
    Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic Greek Gujarati Gurmukhi Han Hangul Hanunoo \
    Hebrew Hiragana Imperial_Aramaic Inherited Inscriptional_Pahlavi Inscriptional_Parthian Javanese \
    Kaithi Kannada Katakana Kayah_Li Kharoshthi Khmer Lao Latin Lepcha Limbu Linear_B Lisu Lycian Lydian \
    Malayalam Mandaic Meetei_Mayek Mongolian Myanmar New_Tai_Lue Nko Ogham Ol_Chiki Old_Italic \
    Old_Persian Old_South_Arabian Old_Turkic Oriya Osmanya Phags_Pa Phoenician Rejang Runic Samaritan \
    Saurashtra Shavian Sinhala Sundanese Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet \
    Tamil Telugu Thaana Thai Tibetan Tifinagh Ugaritic Vai Yi";
const POSIX: &str = "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";

/// Includes all characters that have another case.
static CASED: LazyLock<ClassUnicode> = LazyLock::new(|| {
    from_library(r"[\p{LC}\x{345}\x{2160}-\x{217F}\x{24B6}-\x{24E9}]").expect("a valid class")
});

fn from_library(text: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(text).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(only) => {
            str::from_utf8(&only.0).ok()?.chars().next().map(|it| range(it.into(), it.into()))
        }
        _ => None,
    }
}

fn is_among(names: &str, name: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

/// These code points, without the surrogates: no name has one.
pub(super) fn range(first: u32, last: u32) -> ClassUnicode {
    let (first, last) =
        (char::from_u32(first).unwrap_or('\u{E000}'), char::from_u32(last).unwrap_or('\u{D7FF}'));
    ClassUnicode::new((first <= last).then(|| ClassUnicodeRange::new(first, last)))
}

/// `\d`, `\s` or `\w`.
pub(super) fn perl(letter: char) -> Option<ClassUnicode> {
    let ranges: &[_] = match letter {
        'd' => &[('0', '9')],
        's' => &[('\t', '\n'), ('\x0C', '\r'), (' ', ' ')],
        'w' => &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')],
        _ => return None,
    };
    Some(ClassUnicode::new(ranges.iter().map(|&(first, last)| ClassUnicodeRange::new(first, last))))
}

/// `[:name:]`.
pub(super) fn posix(name: &str) -> Option<ClassUnicode> {
    is_among(POSIX, name).then(|| from_library(&format!("[[:{name}:]]")))?
}

/// `\p{name}`.
pub(super) fn unicode(name: &str) -> Option<ClassUnicode> {
    match name {
        "Any" => Some(range(0, char::MAX.into())),
        "Cs" => Some(ClassUnicode::empty()),
        "C" => from_library(r"[\p{Cc}\p{Cf}\p{Co}]"),
        "Unknown" => from_library(r"[\p{Cn}\p{Co}]"),
        _ if is_among(CATEGORIES, name) => from_library(&format!(r"\p{{gc={name}}}")),
        _ if is_among(SCRIPTS, name) => from_library(&format!(r"\p{{sc={name}}}")),
        _ => None,
    }
}

/// Adds the other cases of all characters. Returns how many it has looked up.
pub(super) fn fold(class: &mut ClassUnicode) -> usize {
    let mut cased = class.clone();
    if !cased.is_ascii() {
        // The library looks up each character of a range, up to a million.
        cased.intersect(&CASED);
    }
    let count = cased.iter().map(ClassUnicodeRange::len).sum();
    cased.case_fold_simple();
    class.union(&cased);
    count
}
