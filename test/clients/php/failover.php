<?php
// SPDX-License-Identifier: Apache-2.0
// A client of TestClientFailover, which describes the arguments and the dialogue.
error_reporting(E_ALL & ~E_DEPRECATED & ~E_WARNING);
[, $mode, $key, $password] = $argv;
$addresses = array_slice($argv, 4);

function connect(string $mode, array $addresses, string $password): object
{
    if ($mode === 'phpredis-cluster') {
        return new RedisCluster(null, $addresses, 2, 5, false, $password);
    }
    $sentinels = array_map(fn ($a) => "tcp://$a?timeout=2", $addresses);
    return new Predis\Client($sentinels, ['replication' => 'sentinel', 'service' => 'shop', 'parameters' => ['password' => $password]]);
}

if ($mode === 'predis-sentinel') {
    require 'Predis/Autoloader.php';
    Predis\Autoloader::register();
}
$client = null;
echo "ready\n";
while ($line = fgets(STDIN)) {
    [$mark, $value] = explode(' ', trim($line));
    try {
        if ($client === null || $value === 'reconnect') {
            $client = connect($mode, $addresses, $password);
        }
        if ($client->sadd($key, $value) === false) {
            throw new RuntimeException('SADD failed');
        }
        $answer = $client->sismember($key, $value) ? 'ok' : 'SISMEMBER failed'; // phpredis also returns false for an error
    } catch (Throwable $e) {
        // An exception ends a PHP request, and the next request makes a new client.
        $client = null;
        $answer = $e->getMessage();
    }
    echo "$mark $answer\n";
}
