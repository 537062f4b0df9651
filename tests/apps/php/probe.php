<?php
// Counts in a loop with Debian's Predis. ../README.md describes the variables and the output.

require 'Predis/Autoloader.php';
Predis\Autoloader::register();

$nodes = array_map(fn ($address) => "tcp://$address", explode(',', getenv('ADDRESSES')));
if (getenv('ROUTE') === 'sentinel') {
    $client = new Predis\Client($nodes, ['replication' => 'sentinel', 'service' => 'mymaster']);
    // By default, Predis sleeps for a second before it connects again.
    $client->getConnection()->setRetryWait(100);
    $client->getConnection()->setRetryLimit(200);
} else {
    $client = new Predis\Client($nodes[0]);
}
// With Sentinel, the first read goes to a replica, whose role Predis checks.
$client->get('predis');
stream_set_blocking(STDIN, false);
while (fread(STDIN, 1) === '' && !feof(STDIN)) {
    try {
        $count = $client->incr('predis');
        printf("ok %f %d\n", microtime(true), $count);
    } catch (Predis\PredisException $error) {
        printf("error %f %s\n", microtime(true), $error->getMessage());
    }
    usleep(20000);
}
echo "end\n";
