package apps;

import java.io.IOException;
import java.io.OutputStream;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** Runs the named application in rounds, until its standard input closes. */
public final class Main {
    private static final long PAUSE_MILLISECONDS = 50;

    private Main() {}

    public static void main(String[] arguments) throws Exception {
        // A library's threads would keep a failed program alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        Report.claimStandardOutput();
        CountDownLatch endOfInput = watchInput();
        try (Application application = start(String.join(" ", arguments), Settings.fromEnvironment())) {
            do {
                runRound(application);
            } while (!endOfInput.await(PAUSE_MILLISECONDS, TimeUnit.MILLISECONDS));
            application.finish();
        }
        Report.end();
        System.exit(0);
    }

    private static Application start(String name, Settings settings) {
        return switch (name) {
            case "jedis" -> new JedisApplication(settings);
            case "lettuce" -> new LettuceApplication(settings);
            case "redisson" -> new RedissonApplication(settings);
            case "spring" -> SpringShop.start(settings);
            default -> throw new IllegalArgumentException("name one of jedis, lettuce, redisson and spring");
        };
    }

    private static void runRound(Application application) {
        try {
            application.round();
            Report.ok();
        } catch (Exception error) {
            Report.error(error);
        }
    }

    private static CountDownLatch watchInput() {
        CountDownLatch end = new CountDownLatch(1);
        new Thread(() -> {
            try {
                System.in.transferTo(OutputStream.nullOutputStream());
            } catch (IOException error) {
                error.printStackTrace();
            }
            end.countDown();
        }).start();
        return end;
    }
}
