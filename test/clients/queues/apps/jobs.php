<?php
// SPDX-License-Identifier: Apache-2.0
// jobs.php produce|work: Laravel's queue. See ../queues_test.go.

use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Events\Dispatcher;
use Illuminate\Queue\{Capsule, Worker, WorkerOptions};
use Illuminate\Redis\RedisManager;

error_reporting(E_ALL & ~E_DEPRECATED);
foreach (['Bus', 'Events', 'Queue', 'Redis'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

class Record
{
    public function fire($job, string $name): void
    {
        echo "ran $name\n";
        $job->delete();
    }
}

class PrintingHandler implements ExceptionHandler
{
    public function report(Throwable $e)
    {
        fwrite(STDERR, "$e\n");
    }

    public function shouldReport(Throwable $e)
    {
        return true;
    }

    public function render($request, Throwable $e)
    {
    }

    public function renderForConsole($output, Throwable $e)
    {
    }
}

$capsule = new Capsule\Manager();
$app = $capsule->getContainer();
$app['redis'] = new RedisManager($app, 'phpredis', ['default' => ['host' => '127.0.0.1', 'port' => 6379]]);
// As in the config/queue.php of a new application.
$capsule->addConnection(['driver' => 'redis', 'connection' => 'default', 'queue' => 'default', 'retry_after' => 90]);
$queue = $capsule->getConnection();

echo "ready\n";
if ($argv[1] === 'work') {
    // A worker that finds nothing sleeps for three seconds, in which the other could do all jobs.
    while ($queue->size() === 0) {
        usleep(1000);
    }
    $worker = new Worker($capsule->getQueueManager(), new Dispatcher($app), new PrintingHandler(), fn () => false);
    exit($worker->daemon('default', 'default', new WorkerOptions()));
}
while ($line = fgets(STDIN)) {
    $queue->push(Record::class, trim($line));
    echo "accepted $line";
}
