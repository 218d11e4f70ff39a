import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.net.HttpURLConnection;
import java.net.URI;
import java.util.*;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Compares the verdicts of a registry with those of Apache Avro, on generated pairs. Arguments: URL, PAIRS. */
public class AvroVerdicts {
    static final ObjectMapper JSON = new ObjectMapper();
    static final int READERS = 10;

    /** A choice depends on its place in the schema, so that noise changes only that part. */
    record Generator(long seed, Random noise, double rate, List<String> defined) {
        int pick(String place, int count) {
            return noise.nextDouble() < rate ? noise.nextInt(count) : new SplittableRandom(seed << 32 ^ place.hashCode()).nextInt(count);
        }

        String of(String place, String... choices) {
            return choices[pick(place, choices.length)];
        }

        String named(String at, String kind) {
            String name = of(at + "space", "a.", "a.", "b.") + of(at + "name", "N", "M") + at;
            defined.add(name);
            return "{'type':'" + kind + "','name':'" + name + "','aliases':[" + of(at + "alias", "", "'N" + at + "'", "'a.M" + at + "'") + "],";
        }

        String record(String at) {
            StringJoiner fields = new StringJoiner(",", named(at, "record") + "'fields':[", "]}");
            for (int n = 0; n < 3; n++) {
                String name = of(at + n + "field", "", "f", "f", "g");
                String more = of(at + n + "default", "", ",'default':null") + of(at + n + "was", "", "", ",'aliases':['f" + n + "']", ",'aliases':['g0']");
                if (!name.isEmpty()) fields.add("{'name':'" + name + n + "','type':" + type(at + n) + more + "}");
            }
            return fields.toString();
        }

        String type(String at) {
            return switch (at.isEmpty() ? 8 + pick(at, 4) : pick(at, at.length() < 4 ? 12 : 6)) {
                case 2 -> "{'type':'bytes','logicalType':'decimal','precision':" + of(at + "digits", "4", "9") + "}";
                case 3 -> named(at, "enum") + "'symbols':['A'" + of(at + "more", "", ",'B'", ",'B','C'") + "]" + of(at + "else", "", ",'default':'A'") + "}";
                case 4 -> named(at, "fixed") + "'size':" + of(at + "size", "1", "2") + "}";
                case 5 -> defined.isEmpty() ? "[]" : "'" + defined.get(pick(at + "known", defined.size())) + "'";
                case 6 -> "{'type':'array','items':" + type(at + "i") + "}";
                case 7 -> "{'type':'map','values':" + type(at + "i") + "}";
                case 8, 9 -> of(at + "union", "%s", "[%s]", "['null',%s]", "[%s," + type(at + "u") + "]").formatted(type(at + "v"));
                case 10, 11 -> record(at);
                default -> "'" + of(at + "plain", "null", "boolean", "int", "long", "float", "double", "bytes", "string") + "'";
            };
        }
    }

    /** Null if Avro refuses it. */
    static Schema generate(long seed, Random noise, double rate) {
        try {
            return new Schema.Parser().setValidateDefaults(false).parse(new Generator(seed, noise, rate, new ArrayList<>()).type("").replace('\'', '"'));
        } catch (RuntimeException invalid) {
            return null;
        }
    }

    /** Null if Avro has no verdict: it throws if a name and its aliases find several fields. */
    static Boolean reads(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities().isEmpty();
        } catch (RuntimeException ambiguous) {
            return null;
        }
    }

    static JsonNode post(String url, Schema schema) throws Exception {
        var call = (HttpURLConnection) URI.create(url).toURL().openConnection();
        call.setDoOutput(true);
        call.setRequestProperty("Content-Type", "application/json");
        JSON.writeValue(call.getOutputStream(), Map.of("schema", schema.toString()));
        if (call.getResponseCode() != 200) throw new AssertionError(JSON.readTree(call.getErrorStream()) + " for " + schema);
        return JSON.readTree(call.getInputStream());
    }

    public static void main(String[] arguments) throws Exception {
        int pairs = 0, compatible = 0, wanted = Integer.parseInt(arguments[1]);
        Random noise = new Random(0);
        for (long seed = 0; pairs < wanted; seed++) {
            Schema writer = generate(seed, noise, 0);
            if (writer == null) continue;
            String path = "/subjects/verdicts-" + seed + "/versions";
            post(arguments[0] + path, writer);
            Set<String> seen = new HashSet<>(Set.of(writer.toString()));
            for (int n = 0; n < READERS && pairs < wanted; n++) {
                Schema reader = generate(seed, noise, 0.1);
                if (reader == null || !seen.add(reader.toString()) || reads(reader, writer) == null) continue;
                boolean verdict = post(arguments[0] + "/compatibility" + path, reader).get("is_compatible").asBoolean();
                if (verdict != reads(reader, writer)) throw new AssertionError(verdict + " for the reader " + reader + " and the writer " + writer);
                pairs++;
                compatible += verdict ? 1 : 0;
            }
        }
        System.err.println(pairs + " pairs, " + compatible + " compatible");
        if (compatible < pairs / 5 || compatible > pairs * 4 / 5) throw new AssertionError("the verdicts are one-sided");
    }
}
