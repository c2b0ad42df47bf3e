import java.util.*;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Prints pairs of similar Avro schemas, one per line: the reader, the writer and the violated rules, separated by tabs. */
public class AvroPairs {
    static final Random NOISE = new Random(1);
    static final String[] PRIMITIVES = {"NULL", "BOOLEAN", "INT", "LONG", "FLOAT", "DOUBLE", "STRING", "BYTES"};

    public static void main(String[] arguments) {
        for (int seed = 0; seed < Integer.parseInt(arguments[0]); seed++) {
            Schema reader = schema(new SplittableRandom(seed), "T", null);
            Schema writer = schema(new SplittableRandom(seed), "T", null);
            var result = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult();
            var rules = result.getIncompatibilities().stream().map(AvroPairs::rules).toList();
            System.out.println(reader + "\t" + writer + "\t" + String.join(" ", rules));
        }
    }

    /** The library reports a missing field whose enum has a default as a mismatch between the enum and the record. */
    static String rules(SchemaCompatibility.Incompatibility found) {
        Schema reader = found.getReaderFragment();
        boolean mayBeMissing = reader.getType() == Schema.Type.ENUM && reader.getEnumDefault() != null
            && found.getWriterFragment().getType() == Schema.Type.RECORD;
        return found.getType() + (mayBeMissing ? " READER_FIELD_MISSING_DEFAULT_VALUE" : "");
    }

    /** Occasionally deviates from the seed, which makes the two schemas differ. */
    static int pick(SplittableRandom random, int bound) {
        int value = random.nextInt(bound);
        return NOISE.nextInt(10) == 0 ? NOISE.nextInt(bound) : value;
    }

    /** The path gives each type a unique name and limits the depth. */
    static Schema schema(SplittableRandom random, String path, Schema parent) {
        int kind = pick(random, path.length() > 3 ? 5 : 12);
        String name = "n" + pick(random, 2) + "." + path + "_" + pick(random, 2);
        Schema named;
        switch (kind) {
            case 0, 1, 2 -> {
                return kind == 0 && parent != null ? parent : Schema.create(Schema.Type.valueOf(PRIMITIVES[pick(random, 8)]));
            }
            case 3 -> named = Schema.createFixed(name, null, null, 1 + pick(random, 2));
            case 4 -> {
                var symbols = List.of("A", "B", "C").subList(0, 1 + pick(random, 3));
                named = Schema.createEnum(name, "doc", null, symbols, pick(random, 2) == 0 ? "A" : null);
            }
            case 5, 6 -> {
                Schema child = schema(random.split(), path + "c", parent);
                return kind == 5 ? Schema.createArray(child) : Schema.createMap(child);
            }
            case 7, 8 -> {
                var branches = new LinkedHashMap<String, Schema>();
                for (int index = 0, last = pick(random, 4); index <= last; index++) {
                    Schema branch = schema(random.split(), path + index, parent);
                    if (!branch.isUnion()) branches.put(branch.getFullName(), branch);
                }
                return Schema.createUnion(new ArrayList<>(branches.values()));
            }
            default -> {
                named = Schema.createRecord(name, null, null, false);
                var fields = new ArrayList<Schema.Field>();
                for (int index = 0, count = pick(random, 4); index < count; index++) {
                    String fieldName = "f" + index + pick(random, 2);
                    var childRandom = random.split();
                    var field = pick(random, 4) == 0
                        ? new Schema.Field(fieldName, Schema.create(Schema.Type.LONG), "doc", 0L)
                        : new Schema.Field(fieldName, schema(childRandom, path + index, named));
                    if (pick(random, 2) == 0 && fieldName.endsWith("1")) field.addAlias("f" + index + "0");
                    fields.add(field);
                }
                named.setFields(fields);
            }
        }
        if (pick(random, 2) == 0) named.addAlias(path + "_0", "n0");
        if (pick(random, 4) == 0) named.addProp("custom", "value");
        return named;
    }
}
