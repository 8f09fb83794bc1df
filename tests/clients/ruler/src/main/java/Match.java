import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import software.amazon.event.ruler.Machine;

/** Reads a file of patterns and a file of events. Prints the indexes of the matching events for each pattern. */
public class Match {
  public static void main(String[] args) throws Exception {
    List<String> events = Files.readAllLines(Path.of(args[1]));
    for (String pattern : Files.readAllLines(Path.of(args[0]))) {
      // The default, indexed search misses some matches if a field occurs both under a dotted key and in an array.
      Machine machine = Machine.builder().withStructuredMatching(false).build();
      machine.addRule("rule", pattern);
      List<Integer> matching = new ArrayList<>();
      for (int index = 0; index < events.size(); index++) {
        if (!machine.rulesForJSONEvent(events.get(index)).isEmpty()) {
          matching.add(index);
        }
      }
      System.out.println(matching);
    }
  }
}
