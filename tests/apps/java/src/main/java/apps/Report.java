package apps;

import java.io.PrintStream;
import java.math.BigDecimal;
import java.util.Objects;

/** Prints the lines that the harness reads. */
final class Report {
    private static final PrintStream OUTPUT = System.out;

    private Report() {}

    /** Sends all other output, such as the libraries' logs, to standard error. */
    static void claimStandardOutput() {
        System.setOut(System.err);
    }

    static void ok() {
        OUTPUT.println("ok " + now());
    }

    static void error(Exception error) {
        error.printStackTrace();
        print("error", error.toString());
    }

    static void doubled(String text) {
        print("doubled", text);
    }

    static void wrong(String text) {
        print("wrong", text);
    }

    static void expect(String what, Object seen, Object expected) {
        if (!Objects.equals(seen, expected)) {
            wrong(what + " is " + seen + " instead of " + expected);
        }
    }

    static void end() {
        OUTPUT.println("end");
    }

    static void print(String kind, String text) {
        OUTPUT.println(kind + " " + now() + " " + text.replaceAll("\\s+", " "));
    }

    private static String now() {
        return BigDecimal.valueOf(System.currentTimeMillis(), 3).toPlainString();
    }
}
