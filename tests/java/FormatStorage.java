import java.io.OutputStream;
import java.io.PrintStream;
import java.util.Scanner;
import kafka.tools.StorageTool;

/** Runs the broker's storage tool for each input line of arguments, and prints whether the call succeeded. */
public class FormatStorage {
    public static void main(String[] ignored) {
        PrintStream results = System.out;
        System.setOut(new PrintStream(OutputStream.nullOutputStream()));
        Scanner calls = new Scanner(System.in);
        while (calls.hasNextLine()) {
            try {
                results.println(StorageTool.execute(calls.nextLine().split(" "), System.out) == 0);
            } catch (Exception rejected) {
                results.println(false);
            }
        }
    }
}
