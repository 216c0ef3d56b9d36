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

function lock(object $a, object $b): void
{
    foreach ([[$a, $b], [$b, $a]] as [$owner, $other]) {
        check('exclusive', [$owner->acquire(), $other->acquire()], [true, false]);
        $owner->release();
    }
}

/** Five alternating requests against a limit of three. */
function limit(array $hosts, callable $hit): void
{
    check('admitted', array_map(fn ($i) => $hit($hosts[$i % 2]), range(0, 4)), [true, true, true, false, false]);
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
