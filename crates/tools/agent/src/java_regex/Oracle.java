import java.io.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.regex.*;

/** Reads lines of a pattern and its texts, and prints a line of results. All strings are UTF-8 in hexadecimal. */
public class Oracle {
    public static void main(String[] arguments) throws IOException {
        for (String line : new String(System.in.readAllBytes()).split("\n")) {
            String[] strings = line.split(" ", -1);
            StringJoiner results = new StringJoiner(" ");
            try {
                Pattern pattern = Pattern.compile(decode(strings[0]));
                for (int i = 1; i < strings.length; i++) {
                    results.add(describe(pattern, decode(strings[i])));
                }
                System.out.println(results);
            } catch (RuntimeException invalid) {
                System.out.println("invalid");
            }
        }
    }

    static String describe(Pattern pattern, String text) {
        Matcher matcher = pattern.matcher(text);
        StringBuilder result = new StringBuilder(matcher.matches() + "");
        for (int group = 1; result.charAt(0) == 't' && group <= matcher.groupCount(); group++) {
            result.append(",").append(matcher.group(group) == null ? "null" : encode(matcher.group(group)));
        }
        result.append(";").append(pattern.matcher(text).lookingAt()).append(";");
        for (String field : pattern.split(text, -1)) {
            result.append(encode(field)).append(",");
        }
        return result.toString();
    }

    static String decode(String hex) {
        return new String(HexFormat.of().parseHex(hex), StandardCharsets.UTF_8);
    }

    static String encode(String text) {
        return HexFormat.of().formatHex(text.getBytes(StandardCharsets.UTF_8));
    }
}
