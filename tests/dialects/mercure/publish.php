<?php
// Publishes with symfony/mercure to the hub and with the token in the arguments, and prints the results as JSON.

require 'Symfony/Component/HttpClient/autoload.php';
require 'Symfony/Component/Mercure/autoload.php';

use Symfony\Component\Mercure\Exception\RuntimeException;
use Symfony\Component\Mercure\Hub;
use Symfony\Component\Mercure\Jwt\StaticTokenProvider;
use Symfony\Component\Mercure\Update;

$hub = new Hub($argv[1], new StaticTokenProvider($argv[2]));
$topics = ['https://php.example/1', 'https://php.example/2'];
$results = [
    'private' => $hub->publish(new Update($topics, "a+b\né", true, 'urn:php:1', 'paid', 500)),
    'public' => $hub->publish(new Update($topics[0], json_encode(['stock' => 0]))),
];
try {
    $hub->publish(new Update('https://other.example/1'));
} catch (RuntimeException $error) {
    $results['refused'] = $error->getPrevious()->getCode();
}
echo json_encode($results), "\n";
