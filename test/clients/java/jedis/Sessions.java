// SPDX-License-Identifier: Apache-2.0

import java.io.*;
import java.util.Map;
import redis.clients.jedis.*;

/**
 * Sessions by the commands of Spring's RedisSessionRepository, in its order, on one connection of Jedis. It is talked to
 * by lines: "#1 open N" stores the sessions 0 to N-1, "#2 end KEY" is a log-out, "#3 save KEY" the end of a request that
 * has read the session. A save is answered with "gone" if there was no session, "saved" if there was one when the field was
 * written, and "late" if it was removed just before, so that a new hash with this field alone has come into being.
 */
public class Sessions {
    public static void main(String[] args) throws IOException {
        try (var redis = new Jedis("127.0.0.1", 6379, 60_000)) {
            redis.ping();
            System.out.println("ready");
            var in = new BufferedReader(new InputStreamReader(System.in));
            for (String line; (line = in.readLine()) != null; ) {
                String[] w = line.split(" ");
                System.out.println(w[0] + " " + switch (w[1]) {
                    case "open" -> open(redis, Integer.parseInt(w[2]));
                    case "end" -> redis.del(w[2]);
                    case "save" -> save(redis, w[2]);
                    default -> "what?";
                });
            }
        }
    }

    static int open(Jedis redis, int n) {
        try (var pipeline = redis.pipelined()) {
            for (int i = 0; i < n; i++) {
                pipeline.hset("session" + i, Map.of("creationTime", "1", "lastAccessedTime", "1", "maxInactiveInterval", "1800", "sessionAttr:user", "anna"));
                pipeline.pexpireAt("session" + i, end());
            }
            return pipeline.syncAndReturnAll().size() / 2;
        }
    }

    static String save(Jedis redis, String key) {
        if (!redis.exists(key)) return "gone";
        // Spring sends HMSET, which does the same; the answer of HSET says how many of the fields are new.
        long fresh = redis.hset(key, Map.of("lastAccessedTime", "2"));
        redis.pexpireAt(key, end());
        return fresh == 0 ? "saved" : "late";
    }

    static long end() {
        return System.currentTimeMillis() + 1_800_000;
    }
}
