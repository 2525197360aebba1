import java.util.concurrent.locks.LockSupport;
import sun.misc.Signal;

/** A Java agent. After SIGTERM, one thread uses a quarter of a core for ever, and the JVM does not shut down. */
public class Spin {
    public static void agentmain(String arguments) {
        Signal.handle(new Signal("TERM"), signal -> {
            while (true) {
                long begun = System.nanoTime();
                while (System.nanoTime() - begun < 25_000_000) {
                    Thread.onSpinWait();
                }
                LockSupport.parkNanos(75_000_000);
            }
        });
    }
}
