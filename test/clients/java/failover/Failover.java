// SPDX-License-Identifier: Apache-2.0

import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.sync.RedisSetCommands;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.function.Predicate;
import org.redisson.Redisson;
import org.redisson.config.Config;
import redis.clients.jedis.JedisSentinelPool;

/** A client of TestClientFailover, which describes the arguments and the dialogue. */
public class Failover {
  /** addAndRead adds a value to the set, and reports whether the set then has it. */
  record Client(Predicate<String> addAndRead, Runnable close) {}

  static final Duration TIMEOUT = Duration.ofSeconds(5);
  static String key, password;
  static List<String> addresses;

  public static void main(String[] args) throws Exception {
    key = args[1];
    password = args[2];
    addresses = List.of(args).subList(3, args.length);
    var in = new BufferedReader(new InputStreamReader(System.in));
    Client client = null;
    System.out.println("ready");
    for (String line = in.readLine(); line != null; line = in.readLine()) {
      String[] words = line.split(" ");
      String answer;
      try {
        if (client == null || words[1].equals("reconnect")) {
          Client old = client;
          client = connect(args[0]);
          if (old != null) old.close.run();
        }
        answer = client.addAndRead.test(words[1]) ? "ok" : "lost";
      } catch (RuntimeException e) {
        answer = e.toString();
      }
      System.out.println(words[0] + " " + answer);
    }
  }

  static Client connect(String mode) {
    return switch (mode) {
      case "jedis-sentinel" -> jedis();
      case "redisson-sentinel" -> redisson();
      case "lettuce-sentinel" -> lettuce(false);
      case "lettuce-masterreplica" -> lettuce(true);
      case "lettuce-cluster" -> lettuceCluster();
      default -> throw new IllegalArgumentException(mode);
    };
  }

  static Client jedis() {
    var pool = new JedisSentinelPool("shop", new HashSet<>(addresses), password);
    return new Client(value -> {
      try (var jedis = pool.getResource()) {
        jedis.sadd(key, value);
        return jedis.sismember(key, value);
      }
    }, pool::close);
  }

  static Client redisson() {
    var config = new Config().setPassword(password).setThreads(2).setNettyThreads(2);
    var servers = config.useSentinelServers().setMasterName("shop").setMasterConnectionMinimumIdleSize(1).setSlaveConnectionMinimumIdleSize(1);
    addresses.forEach(address -> servers.addSentinelAddress("redis://" + address));
    var client = Redisson.create(config);
    var set = client.<String>getSet(key, org.redisson.client.codec.StringCodec.INSTANCE);
    return new Client(value -> {
      set.add(value);
      return set.contains(value);
    }, client::shutdown);
  }

  /** With masterReplica, this connects as Open-Xchange App Suite 8 does in its mode "sentinel". */
  static Client lettuce(boolean masterReplica) {
    var uri = RedisURI.create("redis-sentinel://" + password + "@" + String.join(",", addresses) + "#shop");
    uri.setTimeout(TIMEOUT);
    var client = RedisClient.create();
    if (!masterReplica) return ofLettuce(client.connect(uri).sync(), client::shutdown);
    var connection = MasterReplica.connect(client, StringCodec.UTF8, uri);
    connection.setReadFrom(ReadFrom.UPSTREAM_PREFERRED);
    return ofLettuce(connection.sync(), client::shutdown);
  }

  static Client lettuceCluster() {
    var seeds = addresses.stream().map(address -> RedisURI.create("redis://" + password + "@" + address + "?timeout=5s")).toList();
    var client = RedisClusterClient.create(seeds);
    var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(2)).build();
    client.setOptions(ClusterClientOptions.builder().topologyRefreshOptions(refresh).build());
    return ofLettuce(client.connect().sync(), client::shutdown);
  }

  static Client ofLettuce(RedisSetCommands<String, String> commands, Runnable close) {
    return new Client(value -> {
      commands.sadd(key, value);
      return commands.sismember(key, value);
    }, close);
  }
}
