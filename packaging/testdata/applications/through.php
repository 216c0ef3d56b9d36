<?php
// SPDX-License-Identifier: Apache-2.0
// through.php ADDRESS COUNT COMMAND: opens connections, runs a shell command, and says what has become of them.

[, $address, $count, $command] = $argv;
$ids = [];
for ($i = 0; $i < $count; $i++) {
    $connections[$i] = stream_socket_client($address, context: stream_context_create(['ssl' => ['verify_peer' => false, 'verify_peer_name' => false]]));
    fwrite($connections[$i], "CLIENT ID\r\n");
    $ids[$i] = fgets($connections[$i]);
}
system($command);
$outcomes = ['kept' => 0, 'closed' => 0, 'wrong' => 0];
foreach ($connections as $i => $connection) {
    stream_set_timeout($connection, 20);
    @fwrite($connection, "CLIENT ID\r\n");
    $reply = @fgets($connection);
    $closed = $reply === false && !stream_get_meta_data($connection)['timed_out'];
    $outcomes[$closed ? 'closed' : ($reply === $ids[$i] ? 'kept' : 'wrong')]++;
}
foreach (array_filter($outcomes) as $outcome => $n) {
    $said[] = "$n $outcome";
}
echo implode(' and ', $said);
