<?php
// SPDX-License-Identifier: Apache-2.0
// A client of TestClientFailover. The type failoverClient describes its behaviour.
error_reporting(E_ALL & ~E_DEPRECATED & ~E_WARNING);
[, $mode, $key, $password] = $argv;
$addresses = array_slice($argv, 4);

function connect(string $mode, array $addresses, string $password): object
{
    if ($mode === 'phpredis-cluster') {
        return new RedisCluster(null, $addresses, 2, 5, false, $password);
    }
    $sentinels = array_map(fn ($a) => "tcp://$a", $addresses);
    return new Predis\Client($sentinels, ['replication' => 'sentinel', 'service' => 'shop', 'parameters' => ['password' => $password]]);
}

if ($mode === 'predis-sentinel') {
    require 'Predis/Autoloader.php';
    Predis\Autoloader::register();
}
// Each command stands for one PHP request, and so gets a new client.
for ($n = 0; ; $n++) {
    usleep(300000);
    try {
        if (connect($mode, $addresses, $password)->sadd($key, "$n") === false) {
            throw new RuntimeException('SADD failed');
        }
        echo "acked $n\n";
        $found = connect($mode, $addresses, $password)->sismember($key, "$n");
        // phpredis also returns false for an error.
        echo $found ? 'read' : ($found === 0 ? 'lost' : 'error'), " $n\n";
    } catch (Throwable $e) {
        echo "error {$e->getMessage()}\n";
    }
}
