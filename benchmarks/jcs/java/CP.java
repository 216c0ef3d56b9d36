// SPDX-License-Identifier: Apache-2.0

import com.hazelcast.client.HazelcastClient;
import com.hazelcast.client.config.ClientConfig;
import com.hazelcast.config.Config;
import com.hazelcast.core.Hazelcast;
import com.hazelcast.cp.CPSubsystem;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;

/** CP PORT MEMBERS: a member, or with port 0 a client that answers lines "workload clients ns". */
public class CP {
    public static void main(String[] args) throws Exception {
        int port = Integer.parseInt(args[0]);
        List<String> members = List.of(args[1].split(","));
        if (port != 0) {
            Config c = new Config().setProperty("hazelcast.phone.home.enabled", "false").setProperty("hazelcast.socket.bind.any", "false");
            c.getCPSubsystemConfig().setCPMemberCount(members.size());
            var network = c.getNetworkConfig().setPort(port).setPortAutoIncrement(false);
            network.getInterfaces().setEnabled(true).addInterface("127.0.0.1");
            network.getJoin().getAutoDetectionConfig().setEnabled(false);
            network.getJoin().getMulticastConfig().setEnabled(false);
            network.getJoin().getTcpIpConfig().setEnabled(true).setMembers(members);
            Hazelcast.newHazelcastInstance(c);
            return;
        }
        ClientConfig c = new ClientConfig();
        c.getNetworkConfig().setAddresses(members).getAutoDetectionConfig().setEnabled(false);
        CPSubsystem cp = HazelcastClient.newHazelcastClient(c).getCPSubsystem();
        for (Scanner in = new Scanner(System.in); in.hasNext(); ) {
            measure(cp, in.next(), in.nextInt(), in.nextLong());
        }
        System.exit(0);
    }

    static void measure(CPSubsystem cp, String workload, int clients, long nanos) throws Exception {
        List<Callable<List<Long>>> tasks = new ArrayList<>();
        String value = "v".repeat(100);
        for (int i = 0; i < clients; i++) {
            var reference = cp.getAtomicReference("set" + i);
            var lock = cp.getLock("lock" + i);
            tasks.add(() -> {
                List<Long> took = new ArrayList<>();
                for (long began = System.nanoTime(), at = began; at - began < nanos; at = System.nanoTime()) {
                    if (workload.equals("set")) {
                        reference.set(value);
                    } else {
                        lock.lock();
                        lock.unlock();
                    }
                    took.add((System.nanoTime() - at) / 1000);
                }
                return took;
            });
        }
        var pool = Executors.newFixedThreadPool(clients);
        List<Long> times = new ArrayList<>();
        long began = System.nanoTime();
        for (var done : pool.invokeAll(tasks)) {
            times.addAll(done.get());
        }
        long rate = times.size() * 1_000_000_000L / (System.nanoTime() - began);
        pool.shutdown();
        times.sort(null);
        System.out.println(rate + " " + times.get(times.size() / 2) + " " + times.get(times.size() * 99 / 100));
    }
}
