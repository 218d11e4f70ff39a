import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.net.HttpURLConnection;
import java.net.URI;
import java.util.*;
import org.apache.avro.Schema;

/** Registers generated files, and finds each again as Apache Avro prints it. Arguments: URL, FILES. */
public class AvroPrints {
    static final ObjectMapper JSON = new ObjectMapper();

    record Generator(Random random, List<String> defined) {
        String of(String... choices) {
            return choices[random.nextInt(choices.length)];
        }

        /** What people add to a type or field, whether or not Avro keeps it. */
        String extras() {
            return of("", "", ",'doc':'é'", ",'doc':null", ",'doc':''", ",'doc':5")
                + of("", "", ",'aliases':[]", ",'aliases':['Y','b.X','Y']")
                + of("", "", ",'own':{'b':1.50,'a':[null,1e10]}", ",'own':null", ",'avro.java.string':'String'", ",'values':'int'");
        }

        String unnamed(String kind) {
            return "{'type':'" + kind + "'" + extras() + of("", ",'name':'n'", ",'namespace':'c'", ",'size':3", ",'default':[]", ",'fields':[]");
        }

        String named(String kind) {
            String name = "N" + defined.size();
            defined.add("a." + name);
            return "{'type':'" + kind + "'," + of("'name':'a.", "'namespace':'a','name':'", "'namespace':'c','name':'a.") + name + "'" + extras();
        }

        String record(int depth) {
            StringJoiner fields = new StringJoiner(",", named(of("record", "record", "error")) + ",'fields':[", "]}");
            for (int n = random.nextInt(4); n >= 0; n--) {
                fields.add("{'name':'f" + n + "','type':" + type(depth + 1) + extras()
                    + of("", ",'order':'ASCENDING'", ",'order':'Ignore'", ",'logicalType':'date'")
                    + of("", ",'default':" + of("null", "1", "0.1", "1e-7", "'2'", "'NaN'", "9223372036854775807", "3.14159265358979323846")) + "}");
            }
            return fields.toString();
        }

        String type(int depth) {
            String primitive = of("int", "long", "float", "double", "string", "bytes");
            return switch (random.nextInt(depth < 3 ? 10 : 6)) {
                case 0 -> "'" + primitive + "'";
                case 1, 2 -> unnamed(primitive) + of("", ",'logicalType':'timestamp-millis'", ",'logicalType':'decimal','precision':4" + of("", ",'scale':0")) + "}";
                case 3 -> named("enum") + ",'symbols':['B','A']" + of("", ",'default':'A'", ",'default':null") + "}";
                case 4 -> named("fixed") + ",'size':2}";
                case 5 -> "'%s'".formatted(defined.get(random.nextInt(defined.size())).substring(2 * random.nextInt(2)));
                case 6 -> unnamed("array") + ",'items':" + type(depth + 1) + "}";
                case 7 -> unnamed("map") + ",'values':" + type(depth + 1) + "}";
                case 8 -> of("['null',%s]", "[%s,'null']").formatted(type(3));
                default -> record(depth);
            };
        }
    }

    /** The id, or the error code. */
    static int post(String url, String schema, List<?> references) throws Exception {
        var call = (HttpURLConnection) URI.create(url).toURL().openConnection();
        call.setDoOutput(true);
        call.setRequestProperty("Content-Type", "application/json");
        JSON.writeValue(call.getOutputStream(), Map.of("schema", schema, "references", references));
        JsonNode response = JSON.readTree(call.getResponseCode() == 200 ? call.getInputStream() : call.getErrorStream());
        return response.has("id") ? response.get("id").asInt() : -response.get("error_code").asInt();
    }

    public static void main(String[] arguments) throws Exception {
        for (int seed = 0; seed < Integer.parseInt(arguments[1]); seed++) {
            Generator generator = new Generator(new Random(seed), new ArrayList<>());
            Schema.Parser parser = new Schema.Parser().setValidateDefaults(false);
            List<?> references = List.of();
            // The second file refers to the first, and its print has that inlined.
            for (String subject : List.of("inner-" + seed, "outer-" + seed)) {
                String url = arguments[0] + "/subjects/" + subject, file = generator.record(0).replace('\'', '"');
                String print = parser.parse(file).toString();
                int id = post(url + "/versions", file, references), found = post(url, print, List.of());
                int again = post(url + "/versions", print, List.of()), other = post(url, print.replace("f0", "g0"), List.of());
                if (id < 0 || found != id || again != id || other != -40403) {
                    throw new AssertionError("seed " + seed + ": " + List.of(id, found, again, other) + " for\n" + file + "\n" + print);
                }
                references = List.of(Map.of("name", "a.N0", "subject", subject, "version", 1));
            }
        }
    }
}
