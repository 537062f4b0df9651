<?php
// Counts in a loop with Debian's Predis, beside the probes. ../README.md describes the variables and the output.

require 'Predis/Autoloader.php';
Predis\Autoloader::register();

// Longer than the time in which a stopping node closes its connections.
const LONG_SECONDS = 4;

function report(string $kind, $text): void
{
    echo sprintf("%s %f %s\n", $kind, microtime(true), $text);
}

function connect(): Predis\Client
{
    if (getenv('ROUTE') === 'sidecar') {
        return new Predis\Client(getenv('REDIS_URL'));
    }
    $options = ['ssl' => ['cafile' => getenv('CA_FILE')], 'read_write_timeout' => 10];
    return new Predis\Client(Predis\Connection\Parameters::parse(getenv('REDIS_URL')) + $options);
}

// Repeats a function in a child process, with its own client and the numbers of its rounds. Returns the child's id.
function probe(string $name, callable $round): int
{
    report('probe', $name);
    if ($child = pcntl_fork()) {
        return $child;
    }
    for ($client = connect(), $number = 1; ; $number++) {
        try {
            $round($client, $number);
            report('passed', $name);
        } catch (Predis\PredisException $error) {
            report('failed', "$name: {$error->getMessage()}");
            $client = connect();
        }
        usleep(400000);
    }
}

$children = getenv('PROBES') ? [
    // A deaf subscriber reaches its timeout, and so never passes.
    probe('idle-subscriber', function ($client, $number) {
        $news = connect()->pubSubLoop(['subscribe' => 'predis:news']);
        try {
            $news->current();
        } catch (Error $error) {
            // Predis throws this if SUBSCRIBE gets an error reply.
            throw new Predis\ClientException($error->getMessage());
        }
        sleep(LONG_SECONDS);
        $client->publish('predis:news', $number);
        $news->current();
        $news->stop(true);
    }),
    probe('pipeline', function ($client, $number) {
        $pipeline = $client->pipeline();
        for ($count = 0; $count < 40; $count++) {
            $pipeline->incr('predis:pipeline:' . str_pad($number, 1000, '0', STR_PAD_LEFT));
        }
        if (($total = max($pipeline->execute())) !== 40) {
            report('doubled', "a pipeline of 40 counted to $total");
        }
    }),
    probe('watch', function ($client, $number) {
        $client->watch('predis:watched');
        connect()->set('predis:watched', $number);
        sleep(LONG_SECONDS);
        $client->multi();
        $client->set('predis:watched', 0);
        if ($client->exec() !== null) {
            report('wrong', 'EXEC ran although the watched key had changed');
        }
    }),
    probe('wait', fn ($client) => $client->blpop(['predis:empty'], LONG_SECONDS)),
] : [];

$client = connect();
stream_set_blocking(STDIN, false);
while (fread(STDIN, 1) === '' && !feof(STDIN)) {
    try {
        report('ok', $client->incr('predis:count'));
    } catch (Predis\PredisException $error) {
        report('error', $error->getMessage());
    }
    usleep(50000);
}
foreach ($children as $child) {
    posix_kill($child, SIGKILL);
}
echo "end\n";
