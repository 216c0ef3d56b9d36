<?php
// SPDX-License-Identifier: Apache-2.0
// messenger.php produce|work|hold|claim: Symfony Messenger. See ../queues_test.go.

use Symfony\Component\Messenger\Bridge\Redis\Transport\RedisTransportFactory;
use Symfony\Component\Messenger\Handler\HandlersLocator;
use Symfony\Component\Messenger\Middleware\HandleMessageMiddleware;
use Symfony\Component\Messenger\Transport\Serialization\PhpSerializer;
use Symfony\Component\Messenger\{Envelope, MessageBus, Worker};

error_reporting(E_ALL & ~E_DEPRECATED);
require_once 'Symfony/Component/Messenger/autoload.php';
require_once 'Symfony/Component/Messenger/Bridge/Redis/autoload.php';

class Record
{
    public function __construct(public string $name)
    {
    }
}

$role = $argv[1];
// Symfony's manual asks for a name of its own for each worker.
$options = ['consumer' => 'worker-' . getmypid()] + ($role === 'claim' ? ['redeliver_timeout' => 1] : []);
$transport = (new RedisTransportFactory())->createTransport('redis://localhost:6379/messages', $options, new PhpSerializer());

echo "ready\n";
if ($role === 'produce') {
    while ($line = fgets(STDIN)) {
        $transport->send(new Envelope(new Record(trim($line))));
        echo "accepted $line";
    }
    exit;
}

$handler = function (Record $job) use ($role) {
    if ($role === 'hold') {
        echo "took $job->name\n";
        sleep(3600);
    }
    echo "ran $job->name\n";
};
// A worker that finds nothing sleeps for a second, in which the other could do all jobs.
$probe = new Redis();
$probe->connect('localhost');
while ($probe->xLen('messages') === 0) {
    usleep(1000);
}
$bus = new MessageBus([new HandleMessageMiddleware(new HandlersLocator([Record::class => [$handler]]))]);
(new Worker(['redis' => $transport], $bus))->run();
