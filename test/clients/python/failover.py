# SPDX-License-Identifier: Apache-2.0
# A client of TestClientFailover, which describes the arguments and the dialogue.
import sys

import redis
import redis.cluster
import redis.sentinel

mode, key, password, *addresses = sys.argv[1:]
hosts = [(host, int(port)) for host, port in (a.split(":") for a in addresses)]


def connect():
    if mode == "sentinel":
        return redis.sentinel.Sentinel(hosts, socket_timeout=2).master_for("mymaster", password=password, socket_timeout=5)
    if mode == "cluster":
        nodes = [redis.cluster.ClusterNode(*h) for h in hosts]
        return redis.cluster.RedisCluster(startup_nodes=nodes, password=password, socket_timeout=5)
    return redis.Redis(*hosts[0], password=password, socket_timeout=5)


client = None
print("ready", flush=True)
for line in sys.stdin:
    mark, value = line.split()
    try:
        if client is None or value == "reconnect":
            client = connect()
        client.sadd(key, value)
        answer = "ok" if client.sismember(key, value) else "lost"
    except Exception as e:
        answer = repr(e)
    print(mark, answer, flush=True)
