import com.google.re2j.Pattern;
import com.google.re2j.PatternSyntaxException;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Random;
import java.util.Set;
import java.util.stream.Collectors;

/**
 * Prints RE2/J's answers for generated patterns, the same in each run. The argument is their number. A line has the
 * pattern, whether it is valid, names that it matches, and names that it doesn't.
 *
 * <p>helix-server/crates/kafka/src/pattern/re2j.jsonl is the output for 500.
 */
public class Patterns {
    static final Random RANDOM = new Random(1);
    // In these lists, % stands for a backslash.
    static final String[] ATOMS = words("""
        a b k s A K 1 _ - . . %. %- %_ %< %d %D %s %S %w %W %b %B %A %z ^ $ %n %t %v %f %r %a %0 %056 %1411 %x61 %x{4B}
        %Qa.%E %Q%E %Q[%%E %Qa| %pL %PL %pN %p{Lu} %p{Ll} %P{^Lu} %p{^Ll} %p{Greek} %p{Latin} %p{Common} %p{Any} %pC %p{Cs}
        %p{Zl} %p{Pd} %p{Sc} %p{Han} %p{Unknown} [%w-.] [+--] []a] [^]a] [a-] [a&&b] [a~~b] [[a]] [%s%S] [^%s%S] {a} a{,2}
        a{01} { } ] \u00e9 %\u00e9 \u03c3 \u212a \ud83d\ude00 %x{D800} (?i) (?i) (?s) (?m) (?U) (?-i) (?) (?is-m) ()""");
    static final String[] ITEMS = words("""
        a b K s 1 - - . ^ [ && a-k A-Z 0-9 +-. %w %W %d %D %s %S %] %n %0-%x7f %x{e0}-%x{3ff} %x{D900}-%x{F000} %pL %P{Lu}
        [:alpha:] [:^upper:] [:space:] [:punct:] [:word:] [:alnum:] [:ascii:] [:blank:] [:cntrl:] [:digit:] [:graph:]
        [:lower:] [:print:] [:xdigit:] \u00c9 \u017f""");
    static final String[] FAULTS = words("""
        ( ) [ % * ** *+ {2}{3} {* a{1001} a{2,1} a{99999999999} %1 %8 %C %E %Z %e %u0041 %x6 %x{} %x{+1} %x{110000} %p %p{L
        %p{latin} %p{Letter} %p{Cn} [b-a] [a-%d] [%b] [%Qa%E] [[:a:]] [[:] (?=a) (?<!a) (?x) (?-) (?i-:a) (?P<>a) (?P=n)""");
    static final String[] OPENERS = words("( ( (?: (?i: (?-i: (?s: (?m: (?P<n> (?<1>");
    static final String[] REPEATS = words("* + ? *? +? ?? {0} {2} {1,} {0,2} {1,3}?");
    // RE2/J has Unicode 6.0. The properties of these have not changed since.
    static final int[] LETTERS = ("aaabbksAABKS12_-.,+&<[]{}|$\\ \n\t\r\f\013\007\0"
        + "\u00e9\u00c9\u03c3\u03a3\u03c2\u212a\u017f\u0967\u4e2d\u2028\ue001\ud83d\ude01").codePoints().toArray();

    /** With (?i), RE2/J's Ll has K but not A, and it never ends on a range that includes U+1C80. */
    static final Pattern FOLDED_WRONGLY = Pattern.compile("Ll}|-\\\\?[^\\x00-\\x{1c7f}]|-\\\\x\\{\\w{4}");

    static String[] words(String text) {
        return text.replace('%', '\\').split("\\s+");
    }

    static String pick(String[] words) {
        return words[RANDOM.nextInt(words.length)];
    }

    static String pattern(int depth) {
        StringBuilder out = new StringBuilder();
        for (int left = RANDOM.nextInt(3); left >= 0; left--) {
            int kind = RANDOM.nextInt(40);
            if (kind < 1) {
                out.append(pick(FAULTS));
            } else if (kind < 8) {
                out.append(kind < 3 ? "[^" : "[").append(pick(ITEMS)).append(kind % 2 == 0 ? pick(ITEMS) : "").append(']');
            } else if (kind < 16 && depth < 3) {
                out.append(pick(OPENERS)).append(pattern(depth + 1)).append(')');
            } else {
                out.append(pick(ATOMS));
            }
            out.append(RANDOM.nextInt(3) == 0 ? pick(REPEATS) : "").append(RANDOM.nextInt(7) == 0 ? "|" : "");
        }
        return out.toString();
    }

    /** Changes one character, so that names lie on both sides of what a pattern matches. */
    static String edited(String text) {
        List<String> letters = new ArrayList<>(text.codePoints().mapToObj(Character::toString).toList());
        int at = RANDOM.nextInt(letters.size() + 1);
        int kind = at < letters.size() ? RANDOM.nextInt(3) : 0;
        if (kind > 0) {
            letters.remove(at);
        }
        if (kind < 2) {
            letters.add(at, Character.toString(LETTERS[RANDOM.nextInt(LETTERS.length)]));
        }
        return String.join("", letters);
    }

    static String json(String text) {
        return text.chars()
            .mapToObj(it -> it == '\\' ? "\\\\" : it < ' ' || it > '~' ? "\\u%04x".formatted(it) : Character.toString(it))
            .collect(Collectors.joining("", "\"", "\""));
    }

    static List<String> sample(Set<String> names, int count) {
        List<String> all = new ArrayList<>(names);
        java.util.Collections.shuffle(all, RANDOM);
        return all.stream().limit(count).map(Patterns::json).toList();
    }

    static String answers(String text, int namesOfEachKind) {
        Pattern pattern;
        try {
            pattern = Pattern.compile(text);
        } catch (PatternSyntaxException invalid) {
            return "false, [], []";
        }
        Set<String> hits = new LinkedHashSet<>();
        Set<String> misses = new LinkedHashSet<>();
        String name = text.replaceAll("\\\\[QE]?", "");
        String lastHit = "";
        for (int round = 0; round < 300; round++) {
            boolean isHit = pattern.matcher(name).matches();
            (isHit ? hits : misses).add(name);
            lastHit = isHit ? name : lastHit;
            name = round == 0 ? "" : edited(hits.isEmpty() && round % 5 != 0 ? name : lastHit);
        }
        return "true, " + sample(hits, namesOfEachKind) + ", " + sample(misses, namesOfEachKind);
    }

    public static void main(String[] arguments) {
        int count = Integer.parseInt(arguments[0]);
        Set<String> patterns = new LinkedHashSet<>(List.of(ATOMS));
        patterns.addAll(List.of(FAULTS));
        while (patterns.size() < count) {
            String text = RANDOM.nextInt(6) == 0 ? edited(pattern(0)) : pattern(0);
            if (!(text.contains("i") && FOLDED_WRONGLY.matcher(text).find())) {
                patterns.add(text);
            }
        }
        for (String text : patterns) {
            System.out.println("[" + json(text) + ", " + answers(text, count > 1000 ? 20 : 4) + "]");
        }
    }
}
