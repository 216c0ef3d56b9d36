<?php
// SPDX-License-Identifier: Apache-2.0
// php main.php PORT PORT [DRIVER ...]: see ../doc.go.

error_reporting(E_ALL & ~E_DEPRECATED);

const HOST = '127.0.0.1';
define('PORTS', [(int) $argv[1], (int) $argv[2]]);

class Missing extends Exception
{
}

/** Loads a library of a Debian package. */
function package(string $name, string $directory): void
{
    require_once stream_resolve_include_path("$directory/autoload.php") ?: throw new Missing("needs apt-get install $name");
}

function both(callable $make): array
{
    return array_map($make, PORTS);
}

function client(int $port): Redis
{
    $redis = class_exists('Redis') ? new Redis() : throw new Missing('needs apt-get install php-redis');
    $redis->connect(HOST, $port);
    return $redis;
}

/** Writes past PHP's output layer, which would forbid session settings afterwards. */
function say(string $text): void
{
    fwrite(STDOUT, "{$GLOBALS['current']}\t$text\n");
}

function check(string $what, mixed $got, mixed $want): void
{
    say("$what: " . json_encode($got));
    if ($got !== $want) {
        throw new Exception('want ' . json_encode($want));
    }
}

/**
 * Calls $play($host, $meet) for both hosts at once, and adds the results. $meet waits for the other host.
 * A child process plays the second host, and may use only the connections to that.
 */
function race(string $what, int $want, callable $play): void
{
    $rounds = (int) getenv('RACE_ROUNDS');
    if ($rounds === 0) {
        return;
    }
    $ends = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_STREAM, 0);
    $child = pcntl_fork();
    $host = $child === 0 ? 1 : 0;
    fclose($ends[1 - $host]);
    $meet = function (int $mine = 0) use ($ends, $host): int {
        fwrite($ends[$host], "$mine\n");
        return (int) (fgets($ends[$host]) ?: throw new Exception('the other process has ended'));
    };
    $totals = [];
    try {
        for ($i = 0; $i < $rounds; $i++) {
            $mine = $play($host, $meet);
            $totals[$mine + $meet($mine)] = true;
        }
    } finally {
        if ($child === 0) {
            posix_kill(posix_getpid(), SIGKILL); // destructors would use the parent's connections
        }
        fclose($ends[0]);
        pcntl_waitpid($child, $status);
    }
    check("$what in a race", array_keys($totals), [$want]);
}

function lock(object $a, object $b): void
{
    foreach ([[$a, $b], [$b, $a]] as [$owner, $other]) {
        check('exclusive', [$owner->acquire(), $other->acquire()], [true, false]);
        $owner->release();
    }
    race('owners', 1, function ($host, $meet) use ($a, $b) {
        $lock = [$a, $b][$host];
        $meet();
        $won = $lock->acquire();
        $meet();
        if ($won) {
            $lock->release();
        }
        return (int) $won;
    });
}

/** Five alternating requests against a limit of three. */
function alternate(array $hosts, callable $hit): void
{
    check('admitted', array_map(fn ($i) => $hit($hosts[$i % 2]), range(0, 4)), [true, true, true, false, false]);
}

/** The same, and then with both hosts at once. */
function limit(array $hosts, callable $hit): void
{
    alternate($hosts, $hit);
    race('admitted', 3, function ($host, $meet) use ($hosts, $hit) {
        if ($host === 0) {
            client(PORTS[0])->flushAll();
        }
        $meet();
        return count(array_filter(range($host, 2), fn () => $hit($hosts[$host])));
    });
}

/** $handler returns the session handler of a new request on a port. */
function sessions(callable $handler): void
{
    $login = $handler(PORTS[0]);
    $login->read('id');
    $login->write('id', 'user|s:4:"anna";');
    $logout = $handler(PORTS[1]);
    check('logged in', $logout->read('id'), 'user|s:4:"anna";');
    $logout->destroy('id');
    check('logged out', $handler(PORTS[0])->read('id'), '');
}

$drivers = [];
require __DIR__ . '/laravel.php';
require __DIR__ . '/symfony.php';
require __DIR__ . '/checkouts.php';

foreach (array_slice($argv, 3) ?: array_keys($drivers) as $current) {
    try {
        client(PORTS[0])->flushAll();
        $drivers[$current]();
        say('ok');
    } catch (Missing $e) {
        say('SKIP ' . $e->getMessage());
    } catch (Throwable $e) {
        say('FAIL ' . json_encode($e->getMessage()));
    }
}
