// SPDX-License-Identifier: Apache-2.0

import io.lettuce.core.*;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import java.io.*;
import java.util.*;
import java.util.concurrent.*;

/**
 * Sends the commands that test/clients/doc.go lists for Open-Xchange App Suite 8, with its names of keys.
 * It stands for one middleware process. Its arguments are servers, and a line is "#N SERVER OPERATION WORD…",
 * where SERVER counts from 0.
 */
public class AppSuite {
    static final String COUNTERS = "ox-sessioncounters", BY_AGE = "ox-sessionids-shortlife", CHANNEL = "session-events";

    final RedisClient client;
    final RedisCommands<String, String> redis;
    final Set<String> received = new ConcurrentSkipListSet<>();

    AppSuite(String host) {
        client = RedisClient.create(RedisURI.Builder.redis(host, 6379).withClientName("Open-Xchange-Redis-Connector-v8.19.0").build());
        redis = client.connect().sync();
        var subscriber = client.connectPubSub();
        subscriber.addListener(new RedisPubSubAdapter<>() {
            @Override
            public void message(String channel, String message) {
                received.add(message);
            }
        });
        subscriber.sync().subscribe(CHANNEL);
    }

    public static void main(String[] args) throws IOException {
        var servers = Arrays.stream(args).map(AppSuite::new).toList();
        System.out.println("ready");
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            String[] w = line.split(" ");
            Object answer;
            try {
                answer = servers.get(Integer.parseInt(w[1])).run(w[2], Arrays.copyOfRange(w, 3, w.length));
            } catch (Exception e) {
                answer = "error: " + e;
            }
            System.out.println(w[0] + " " + answer);
        }
        servers.forEach(s -> s.client.shutdown());
    }

    Object run(String operation, String[] w) throws Exception {
        return switch (operation) {
            case "ping" -> redis.ping() + " " + redis.clientGetname();
            case "upgrade" -> upgrade();
            case "login" -> login(redis, w[0], w[1], Long.parseLong(w[2]));
            case "use" -> use(w[0], Long.parseLong(w[1]));
            case "logout" -> logout(w[0]);
            case "sessions" -> sessionsOf(w[0]);
            case "expire" -> expire(Long.parseLong(w[0]));
            case "counted" -> redis.hget(COUNTERS, "session.total");
            case "check" -> check();
            case "publish" -> publish(w[0]);
            case "received" -> received;
            case "lock" -> redis.set(w[0], w[1], SetArgs.Builder.nx().px(Long.parseLong(w[2])));
            case "renew" -> redis.pexpire(w[0], Long.parseLong(w[1]));
            case "unlock" -> unlock(redis, w[0], w[1]);
            case "put" -> w.length == 2 ? redis.getset(mapKey(w[0]), w[1]) : redis.setGet(mapKey(w[0]), w[1], SetArgs.Builder.px(Long.parseLong(w[2])));
            case "put-if-absent" -> redis.setGet(mapKey(w[0]), w[1], SetArgs.Builder.nx().px(600_000));
            case "get" -> redis.exists(mapKey(w[0])) + " " + redis.get(mapKey(w[0]));
            case "replace" -> replace(redis, mapKey(w[0]), w[1], w[2]);
            case "remove" -> redis.getdel(mapKey(w[0]));
            case "keys" -> scan(w[0]);
            case "cache" -> redis.hset(cacheKey(w[0]), w[1], w[2]) + " " + redis.hexpire(cacheKey(w[0]), Long.parseLong(w[3]), w[1]);
            case "cached" -> redis.hget(cacheKey(w[0]), w[1]) + " " + new TreeMap<>(redis.hgetall(cacheKey(w[0])));
            case "cached-many" -> redis.hmget(cacheKey(w[0]), w[1], w[2]).stream().map(kv -> kv.getValueOrElse("none")).toList();
            case "minutes" -> redis.httl(cacheKey(w[0]), w[1], w[2]).stream().map(s -> s < 0 ? s : (s + 59) / 60).toList();
            case "invalidate" -> w.length == 2 ? redis.hdel(cacheKey(w[0]), w[1]) : redis.del(cacheKey(w[0]));
            case "race" -> race(w[0], Integer.parseInt(w[1]));
            default -> "what?";
        };
    }

    static String mapKey(String name) {
        return "ox-map:files:" + name;
    }

    static String cacheKey(String name) {
        return "ox-cache:users:" + name;
    }

    static String userKey(String user) {
        return "ox-sessionids:1:" + user;
    }

    SortedSet<String> scan(String pattern) {
        var keys = new TreeSet<String>();
        ScanIterator.scan(redis, ScanArgs.Builder.matches(pattern).limit(1000)).forEachRemaining(keys::add);
        return keys;
    }

    static boolean unlock(RedisCommands<String, String> redis, String key, String owner) {
        return owner.equals(redis.get(key)) && redis.del(key) == 1;
    }

    /** Drops the sessions of an earlier layout, once for the cluster. */
    String upgrade() {
        final String version = "ox-session-version", lock = version + "lock";
        if (redis.get(version) != null || redis.set(lock, "me", SetArgs.Builder.nx().px(30_000)) == null) {
            return "current";
        }
        var old = scan("ox-session*");
        old.remove(lock);
        long dropped = old.isEmpty() ? 0 : redis.del(old.toArray(String[]::new));
        redis.set(version, "2");
        return "dropped " + dropped + " " + unlock(redis, lock, "me");
    }

    /** A session is its user and about 2 kB. The result counts that user's earlier ones. */
    static long login(RedisCommands<String, String> redis, String id, String user, long time) {
        long earlier = redis.scard(userKey(user));
        redis.set("ox-session:" + id, user + " " + "x".repeat(2000));
        redis.zadd(BY_AGE, time, id);
        redis.sadd(userKey(user), id);
        redis.set("ox-session-altid:alt" + id, id);
        redis.set("ox-session-authid:auth" + id, id);
        redis.hincrby(COUNTERS, "session.total", 1);
        return earlier;
    }

    static String userOf(String session) {
        return session.split(" ")[0];
    }

    String use(String id, long time) {
        if (redis.get("ox-session-altid:alt" + id) == null) {
            return "unknown";
        }
        return userOf(redis.get("ox-session:" + id)) + " " + redis.zadd(BY_AGE, time, id);
    }

    boolean logout(String id) {
        String session = redis.getdel("ox-session:" + id);
        if (session == null) {
            return false;
        }
        redis.del("ox-session-altid:alt" + id, "ox-session-authid:auth" + id);
        redis.srem(userKey(userOf(session)), id);
        redis.zrem(BY_AGE, id);
        redis.hincrby(COUNTERS, "session.total", -1);
        return true;
    }

    List<String> sessionsOf(String user) {
        String[] keys = redis.smembers(userKey(user)).stream().sorted().map(id -> "ox-session:" + id).toArray(String[]::new);
        return keys.length == 0 ? List.of() : redis.mget(keys).stream().filter(KeyValue::hasValue).map(KeyValue::getKey).toList();
    }

    String expire(long until) {
        var ended = redis.zrangebyscore(BY_AGE, Range.create(0, until), Limit.create(0, 1000));
        ended.forEach(this::logout);
        redis.hset(COUNTERS, "session.total", redis.zcard(BY_AGE).toString());
        return ended + " " + redis.hkeys(COUNTERS);
    }

    /** Counts the sessions, the entries of the index, and those of either that the other lacks. */
    String check() {
        var sessions = scan("ox-session:*");
        var indexed = new TreeSet<String>();
        ScanIterator.zscan(redis, BY_AGE, ScanArgs.Builder.limit(1000)).forEachRemaining(entry -> indexed.add(entry.getValue()));
        long wrong = indexed.stream().filter(id -> redis.exists("ox-session:" + id) == 0).count();
        for (String key : sessions) {
            String id = key.substring(key.indexOf(':') + 1);
            if (redis.zrank(BY_AGE, id) == null || !redis.sismember(userKey(userOf(redis.get(key))), id)) {
                wrong++;
            }
        }
        return sessions.size() + " " + indexed.size() + " " + wrong;
    }

    /** The middleware opens a connection for its messages, and closes that without awaiting the reply. */
    String publish(String message) {
        try (var connection = client.connectPubSub()) {
            connection.async().publish(CHANNEL, message);
        }
        return "sent";
    }

    static boolean replace(RedisCommands<String, String> redis, String key, String expected, String next) {
        redis.watch(key);
        if (!expected.equals(redis.get(key))) {
            redis.unwatch();
            return false;
        }
        redis.multi();
        redis.set(key, next);
        return !redis.exec().wasDiscarded();
    }

    /** Four threads each log in, cache a value, and count under a lock and by replacing, so many times. */
    String race(String name, int rounds) throws Exception {
        var tasks = new ArrayList<Callable<Void>>();
        for (int i = 0; i < 4; i++) {
            String thread = name + i;
            tasks.add(() -> {
                try (var connection = client.connect()) {
                    for (int round = 0; round < rounds; round++) {
                        raceOnce(connection.sync(), thread + "-" + round);
                    }
                }
                return null;
            });
        }
        var pool = Executors.newCachedThreadPool();
        try {
            for (var done : pool.invokeAll(tasks, 50, TimeUnit.SECONDS)) {
                done.get();
            }
        } finally {
            pool.shutdownNow();
        }
        return "done";
    }

    static void raceOnce(RedisCommands<String, String> redis, String id) throws InterruptedException {
        login(redis, id, "crowd", 9000);
        redis.hset(cacheKey("crowd"), id, "v");
        redis.hexpire(cacheKey("crowd"), 2, id);
        while (redis.set("ox-lock:race", id, SetArgs.Builder.nx().px(60_000)) == null) {
            Thread.sleep(1);
        }
        redis.set(mapKey("locked"), next(redis.get(mapKey("locked"))));
        if (!unlock(redis, "ox-lock:race", id)) {
            throw new IllegalStateException(id + " has lost the lock");
        }
        String seen;
        do {
            seen = redis.get(mapKey("replaced"));
        } while (!replace(redis, mapKey("replaced"), seen, next(seen)));
    }

    static String next(String number) {
        return Integer.toString(Integer.parseInt(number) + 1);
    }
}
