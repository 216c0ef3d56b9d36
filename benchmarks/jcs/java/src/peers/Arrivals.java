// SPDX-License-Identifier: Apache-2.0
package peers;

/**
 * What has arrived in this JVM. The peer's region keeps its elements in JCS's own LRU memory, extended
 * by one line (the classes Counting) that reports here: so arrivals are counted without polling.
 */
final class Arrivals {
    private static String run = "";
    private static long count;
    private static long last = System.nanoTime();

    private Arrivals() {
    }

    static synchronized void note(Object value) {
        String text = (String) value;
        if (text.startsWith(run)) { // what is late from an earlier run does not count
            count++;
            last = System.nanoTime();
        }
    }

    static synchronized void reset(String name) {
        run = name + ":";
        count = 0;
        last = System.nanoTime();
    }

    static synchronized long count() {
        return count;
    }

    /** Nanoseconds since the last arrival, or since reset. */
    static synchronized long quiet() {
        return System.nanoTime() - last;
    }
}
