// SPDX-License-Identifier: Apache-2.0

import java.util.*;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RateType;
import org.redisson.api.options.LocalCachedMapOptions;
import org.redisson.api.ratelimiter.RateLimiterArgs;
import org.redisson.config.Config;

class RedissonDrivers extends Main {
    static void register(Pair<Integer> ports) {
        drivers.put("redisson", () -> {
            var clients = ports.map(port -> {
                var config = new Config();
                config.useSingleServer().setAddress("redis://127.0.0.1:" + port).setConnectionMinimumIdleSize(1).setTimeout(60_000).setConnectTimeout(60_000);
                return Redisson.create(config);
            });
            var maps = clients.map(c -> c.getMap("prices"));
            maps.a().put("book", 10);
            check("RMap.put", maps.b().put("book", 12), 10);
            check("RMap.replace", List.of(maps.a().replace("book", 10, 1), maps.a().replace("book", 12, 9)), List.of(false, true));

            var caches = clients.map(c -> c.getMapCache("pages"));
            caches.a().put("home", "html", 1, TimeUnit.HOURS);
            check("RMapCache", List.of(caches.b().get("home"), caches.b().remainTimeToLive("home") > 0), List.of("html", true));

            var near = clients.map(c -> c.getLocalCachedMap(LocalCachedMapOptions.name("users")));
            near.a().put("anna", 1);
            check("RLocalCachedMap", near.b().get("anna"), 1);
            near.a().put("anna", 2);
            eventually("RLocalCachedMap invalidated", () -> near.b().get("anna"), 2);

            var added = clients.map(c -> c.getSet("tags").add("new"));
            check("RSet", added, new Pair<>(true, false));
            check("compareAndSet", clients.map(c -> c.getAtomicLong("n").compareAndSet(0, 1)), new Pair<>(true, false));
            lock(clients.map(c -> c.getLock("job")));

            var limiters = clients.map(c -> c.getRateLimiter("api"));
            limiters.a().trySetRate(RateType.OVERALL, 3, HOUR);
            limit(limiters, limiter -> limiter.tryAcquire(), () -> limiters.a().setRate(RateLimiterArgs.of(RateType.OVERALL, 3, HOUR)));
        });
    }
}
