<?php
// Reads and writes in a loop with Debian's Predis. ../pauses.py runs it.

require 'Predis/Autoloader.php';
Predis\Autoloader::register();

$sentinels = array_map(fn ($port) => "tcp://127.0.0.1:$port", explode(',', getenv('SENTINEL_PORTS')));
$client = new Predis\Client($sentinels, ['replication' => 'sentinel', 'service' => 'mymaster']);
// The first read goes to a replica, whose role Predis checks.
$client->get('probe');
while (true) {
    try {
        $client->incr('probe');
        printf("wrote %f\n", microtime(true));
    } catch (Predis\PredisException $error) {
        echo $error->getMessage(), "\n";
    }
    usleep(10000);
}
