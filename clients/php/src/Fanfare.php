<?php

declare(strict_types=1);

namespace Fanfare;

use Closure;
use CurlHandle;
use DateTimeImmutable;
use Exception;
use InvalidArgumentException;
use RuntimeException;
use SensitiveParameter;

/** A client of a fanfare cluster. */
final class Client
{
    private const ATTEMPT_SECONDS = 10; // Twice the time in which a node responds.
    private const POLL_SECONDS = 25; // Below the idle timeout of common proxies.
    private const MAX_RENEWALS = 3; // More new tokens in a row would be rejected too.
    private const HEADER = '/\A[ -~]*\z/';
    private const START = '/\A([a-z]{1,12}(:.*)?|\d+-\d+)\z/';

    /** @var list<string> */
    private readonly array $urls;
    private readonly Closure $log;
    private int $node;
    private ?string $credential = null;
    /** @var array<int, CurlHandle> By process id, because a forked process would read the responses of its parent. */
    private array $idle = [];

    /**
     * @param string|list<string> $urls The nodes, or their load balancer.
     * @param ?string $key An API key, or a fixed token.
     * @param ?Closure(): string $token Is called first, and whenever a node has rejected its last result.
     * @param float $timeout The seconds that publish() and state() may take, with their retries.
     * @param ?string $caFile The certificate of a private authority.
     * @param ?Closure(string): mixed $log Receives repeated failures and unhandled gaps. The default is error_log().
     */
    public function __construct(
        string|array $urls,
        #[SensitiveParameter] private readonly ?string $key = null,
        private readonly ?Closure $token = null,
        private readonly float $timeout = 30,
        private readonly ?string $caFile = null,
        ?Closure $log = null,
    ) {
        $this->urls = array_values((array) $urls);
        if (!$this->urls || preg_grep('~\Ahttps?://[^\s,?#]+\z~', $this->urls, PREG_GREP_INVERT)) {
            throw new InvalidArgumentException('give URLs such as http://127.0.0.1:8080');
        }
        if (!preg_match(self::HEADER, trim($key ?? ''))) {
            throw new InvalidArgumentException('the key must be printable ASCII');
        }
        $this->node = array_rand($this->urls);
        $this->log = $log ?? error_log(...);
    }

    /**
     * Stores a message once, however often it has to retry. A string is sent as text, or as bytes if it is not UTF-8,
     * null as an empty message, and anything else as JSON.
     *
     * @param ?string $key The idempotency key. The default is a random one.
     * @param array<string, string> $tags
     * @param ?string $expect Publishes only if this position is the topic's head.
     * @param ?string $end Ends the topic: "done", "failed" or "stopped".
     * @param ?string $expectValue Publishes only if the value that $set or $unset names has this position.
     * @throws Failure
     */
    public function publish(
        string $topic,
        mixed $data = null,
        ?string $key = null,
        ?string $event = null,
        array $tags = [],
        ?string $author = null,
        ?string $expect = null,
        ?string $end = null,
        ?string $set = null,
        ?string $unset = null,
        ?string $expectValue = null,
        ?string $contentType = null,
    ): Ack {
        if (!preg_match(self::HEADER, $key . $contentType)) {
            $detail = 'the key and the content type must be printable ASCII';
            throw new Failure('invalid_argument', Outcome::NotPlaced, $detail);
        }
        if (preg_grep('/:/', array_keys($tags))) {
            throw new Failure('invalid_argument', Outcome::NotPlaced, 'the name of a tag cannot contain a colon');
        }
        $data ??= '';
        $flags = JSON_THROW_ON_ERROR | JSON_UNESCAPED_SLASHES | JSON_UNESCAPED_UNICODE | JSON_PRESERVE_ZERO_FRACTION;
        [$body, $type] = is_string($data)
            ? [$data, preg_match('//u', $data) ? 'text/plain; charset=utf-8' : 'application/octet-stream']
            : [json_encode($data, $flags), 'application/json'];
        $query = compact('topic', 'event', 'author', 'expect', 'end', 'set', 'unset');
        $query['expect_value'] = $expectValue;
        // Curl would leave out a blank header, and the retries would then have no key.
        $key = trim($key ?? '') === '' ? bin2hex(random_bytes(16)) : $key;
        $ack = $this->call(new Request('publish', $query, $tags, $key, $body, $contentType ?? $type), $this->timeout);
        return new Ack($ack['position'], $ack['reached'], $ack['duplicate']);
    }

    /**
     * Delivers the messages of a topic or pattern once and in order, through any outage, until the topic has ended.
     * An exception of a callback ends the subscription, and the cursor stays before the item that caused it.
     *
     * @param callable(Message): mixed $onMessage
     * @param ?string $from A saved cursor, a position, "latest" (or null), "earliest", "first", "last:N", "time:TIME".
     * @param ?callable(Gap): mixed $onGap Without it, gaps are logged.
     * @param ?callable(string): mixed $onCursor Receives a cursor to save, once all items before it are handled.
     * @param ?callable(?string): mixed $onReady Receives the head. Every message after it will arrive.
     * @param ?Closure(): bool $until Stops the subscription. It is asked before each item, and about once a second.
     * @throws Failure
     */
    public function subscribe(
        string $topic,
        callable $onMessage,
        ?string $from = null,
        ?callable $onGap = null,
        ?callable $onCursor = null,
        ?callable $onReady = null,
        ?Closure $until = null,
    ): void {
        $onGap ??= fn (Gap $gap) => ($this->log)("fanfare: messages of $topic were missed: $gap->reason");
        $kind = strpbrk($topic, '*>') === false ? 'topic' : 'pattern';
        $from = trim($from ?? '');
        [$from, $cursor] = preg_match(self::START, $from) ? [$from, ''] : ['latest', $from];
        $highest = '';
        // The first poll does not wait, so that the subscription has a cursor before it is ready.
        for ($wait = 0; !isset($status['end']); $wait = self::POLL_SECONDS) {
            $request = new Request('poll', [$kind => $topic] + compact('from', 'cursor'), wait: $wait, until: $until);
            if (($page = $this->call($request, INF)) === null) {
                return;
            }
            $status = $page["{$kind}s"][$topic];
            if ($wait === 0 && $cursor !== '' && $status['answer'] === 'latest') {
                throw new Failure('bad_cursor', Outcome::None, "the cursor is not one of $topic");
            }
            if ($wait === 0 && $onReady) {
                $onReady($status['head'] ?? null);
            }
            foreach ($page['items'] as $item) {
                if ($request->isCancelled()) {
                    return;
                }
                $highest = self::deliver($item, $kind === 'topic' ? $highest : '', $onMessage, $onGap);
            }
            if ($page['cursor'] !== $cursor && $onCursor) {
                $onCursor($page['cursor']);
            }
            $cursor = $page['cursor'];
        }
    }

    /** @throws Failure */
    public function state(string $topic): State
    {
        $json = $this->call(new Request('state', ['topic' => $topic]), $this->timeout);
        $values = array_map(Message::parse(...), array_column($json['items'], null, 'set'));
        return new State($values, $json['head'], $json['cursor'], $json['end'] ?? null);
    }

    /**
     * Passes on an item unless it is a duplicate, and returns the new highest position.
     *
     * @param array<string, mixed> $item
     */
    private static function deliver(array $item, string $highest, callable $onMessage, callable $onGap): string
    {
        // The numbers of a position can exceed PHP_INT_MAX, so they are compared as digits.
        if ($item['type'] === 'gap') {
            $onGap($gap = Gap::parse($item));
            $to = $gap->to ?? '';
            return $gap->reason === 'position_ahead' || strnatcmp($to, $highest) > 0 ? $to : $highest;
        }
        if ($item['type'] !== 'message' || strnatcmp($item['position'], $highest) <= 0) {
            return $highest;
        }
        $message = Message::parse($item);
        if ($message->event !== 'fanfare.keepalive' || ($message->end ?? $message->set ?? $message->unset) !== null) {
            $onMessage($message);
        }
        return $message->position;
    }

    /**
     * Repeats a request until it succeeds, is refused for good, or times out.
     *
     * @return ?array<string, mixed> The response, or null if a poll was cancelled.
     */
    private function call(Request $request, float $timeout): ?array
    {
        $deadline = Request::now() + $timeout;
        for ($tries = $renewals = 0; !$request->isCancelled(); $tries++) {
            $began = Request::now();
            // Each round over the nodes gets more time, since a large response may need it.
            $limit = $request->wait + self::ATTEMPT_SECONDS * min(1 + intdiv($tries, count($this->urls)), 6);
            try {
                return $this->attempt($this->urls[$this->node], $request, min($limit, $deadline - $began));
            } catch (Problem $problem) {
                $request->record($problem, $began);
            }
            $isRejected = $problem->advice === 'reauthenticate';
            if ($isRejected) {
                $this->credential = null;
            }
            $canRenew = $this->token && $renewals < self::MAX_RENEWALS;
            if ($problem->advice === 'give_up' || ($isRejected && !$canRenew)) {
                throw $request->failure($problem);
            }
            $delay = random_int(0, 1000) / 1000 * min(30, $timeout / 8, 0.5 * 2 ** min($tries, 6));
            $delay += min(($problem->json['retry_after_ms'] ?? 0) / 1000, 300);
            if ($problem->name === 'unauthenticated') {
                $delay += $renewals++; // A revocation also covers the tokens that are signed just after it.
            }
            if ($tries >= 2) {
                ($this->log)("fanfare: retrying a $request->route after {$problem->getMessage()}");
            }
            $request->wait = 0; // A poll that does not wait shows at once that the failures are over.
            $this->node = ($this->node + 1) % count($this->urls);
            $request->sleepUntil(min(Request::now() + $delay, $deadline));
            if (Request::now() >= $deadline) {
                throw $request->failure($problem);
            }
        }
        return null;
    }

    /** @return array<string, mixed> */
    private function attempt(string $url, Request $request, float $limit): array
    {
        $options = $request->curlOptions($url, $this->credential ??= $this->fetchCredential(), $limit);
        // The handle is taken, since a signal handler or a coroutine may make another call meanwhile.
        $curl = $this->idle[getmypid()] ?? curl_init();
        unset($this->idle[getmypid()]);
        curl_reset($curl);
        curl_setopt_array($curl, $options + array_filter([CURLOPT_CAINFO => $this->caFile]));
        $body = curl_exec($curl);
        if ($body === false) {
            throw new Problem('unreachable', "$url: " . curl_error($curl), $request->wasSent($curl));
        }
        $status = curl_getinfo($curl, CURLINFO_RESPONSE_CODE);
        $this->idle[getmypid()] = $curl;
        $json = (array) json_decode($body, true, flags: JSON_BIGINT_AS_STRING);
        if ($status === 200 && is_string($json[$request->key === null ? 'cursor' : 'position'] ?? null)) {
            return $json;
        }
        throw Problem::of($url, $status, $json);
    }

    private function fetchCredential(): string
    {
        try {
            $token = trim((string) ($this->token ? ($this->token)() : $this->key));
        } catch (Exception $error) {
            throw new Problem('token_failed', $error->getMessage(), false, cause: $error);
        }
        return preg_match(self::HEADER, $token)
            ? $token
            : throw new Problem('token_failed', 'a token must be printable ASCII', false);
    }
}

/** Signs the tokens of your users. */
final class Token
{
    private const RIGHTS = ['subscribe', 'publish', 'history', 'presence', 'delete', 'author'];
    private const PATTERN = '/\A(?=[!-~]{1,255}\z)((\*|[^*>.]+)\.)*(\*|>|[^*>.]+)\z/';

    /**
     * Signs a token for $ttl seconds, with the secret that the nodes have as FANFARE_AUTH__SECRET.
     *
     * @param array<string, mixed> $rights Such as ['subscribe' => ['user.' . Token::segment($id) . '.>']].
     */
    public static function grant(
        #[SensitiveParameter] string $secret,
        string|int $subject,
        array $rights,
        int $ttl = 900,
    ): string {
        $key = trim(preg_replace('/\A\xEF\xBB\xBF/', '', $secret));
        self::check(strlen($key) >= 32, 'the secret must have at least 32 bytes');
        $isSubject = preg_match('/\A[^$].{0,127}\z/', "$subject") === 1;
        self::check($isSubject, 'the subject must have 1 to 128 bytes, and not begin with $');
        self::check($ttl >= 1, 'the ttl must be at least a second');
        foreach ($rights as $name => $value) {
            if ($name !== 'member_data' && !($name === 'admin' && is_bool($value))) {
                $isList = in_array($name, self::RIGHTS, true) && is_array($value);
                self::check($isList, "$name: give a right such as subscribe, with a list of patterns");
                $invalid = preg_grep(self::PATTERN, $value, PREG_GREP_INVERT);
                self::check(!$invalid, reset($invalid) . ' is not a pattern: put ids through segment()');
                // After array_filter() or array_unique(), a list would become a JSON object.
                $rights[$name] = array_map(strval(...), array_values($value));
            }
        }
        $claims = ['sub' => "$subject", 'iat' => $now = time(), 'exp' => $now + $ttl, 'fanfare' => (object) $rights];
        $base64 = fn (string $bytes): string => rtrim(strtr(base64_encode($bytes), '+/', '-_'), '=');
        $body = $base64('{"alg":"HS256","typ":"JWT"}') . '.' . $base64(json_encode($claims, JSON_THROW_ON_ERROR));
        return "$body." . $base64(hash_hmac('sha256', $body, $key, true));
    }

    /** Escapes an id as one segment of a topic, so that a user named "*" cannot read everything. */
    public static function segment(string|int $id): string
    {
        return preg_replace_callback('/[^!-~]|[.*>%]/', fn (array $byte) => sprintf('%%%02X', ord($byte[0])), "$id");
    }

    private static function check(bool $condition, string $message): void
    {
        if (!$condition) {
            throw new InvalidArgumentException($message);
        }
    }
}

/** Confirms that a message is stored. It is a duplicate if its key was published before. */
final class Ack
{
    public function __construct(
        public readonly string $position,
        public readonly string $reached,
        public readonly bool $duplicate,
    ) {
    }
}

/** A message of a topic. Its data is decoded JSON or a string, depending on its content type. */
final class Message
{
    /** @param array<string, string> $tags */
    public function __construct(
        public readonly string $topic,
        public readonly string $position,
        public readonly DateTimeImmutable $time,
        public readonly mixed $data,
        public readonly string $contentType,
        public readonly array $tags = [],
        public readonly ?string $event = null,
        public readonly ?string $by = null,
        public readonly ?string $end = null,
        public readonly ?string $set = null,
        public readonly ?string $unset = null,
    ) {
    }

    /** @param array<string, mixed> $item */
    public static function parse(array $item): self
    {
        $data = isset($item['data_base64']) ? base64_decode($item['data_base64']) : $item['data'];
        $time = new DateTimeImmutable($item['time']);
        $optional = array_intersect_key($item, array_flip(['tags', 'event', 'by', 'end', 'set', 'unset']));
        return new self($item['topic'], $item['position'], $time, $data, $item['content_type'], ...$optional);
    }
}

/** The messages after $from, up to $to, are gone. A gap of a whole pattern has no topic and no positions. */
final class Gap
{
    public function __construct(
        public readonly string $reason,
        public readonly ?string $topic = null,
        public readonly ?string $from = null,
        public readonly ?string $to = null,
        public readonly ?int $missed = null,
    ) {
    }

    /** @param array<string, mixed> $item */
    public static function parse(array $item): self
    {
        return new self(...array_intersect_key($item, array_flip(['reason', 'topic', 'from', 'to', 'missed'])));
    }
}

/** The values of a topic by name. Subscribe from the cursor to get every later change. */
final class State
{
    /** @param array<array-key, Message> $values */
    public function __construct(
        public readonly array $values,
        public readonly string $head,
        public readonly string $cursor,
        public readonly ?string $end,
    ) {
    }

    /** Returns what expectValue needs to replace this value, or to create it if it is missing. */
    public function position(string $name): string
    {
        return $this->values[$name]->position ?? '0-0';
    }
}

/** Whether the message of a failed call was stored. It is None if the call was not a publish. */
enum Outcome: string
{
    case NotPlaced = 'not_placed';
    case Unknown = 'unknown';
    case None = 'none';
}

/** An error that remains after all safe retries. */
final class Failure extends RuntimeException
{
    /**
     * @param string $code It replaces the number of Exception, and so cannot have a declared type.
     * @param ?string $key The idempotency key of the publish.
     * @param ?string $position With idempotency_mismatch, the position of the message that has the key.
     */
    public function __construct(
        public $code,
        public readonly Outcome $outcome,
        public readonly string $detail,
        public readonly ?string $key = null,
        public readonly ?string $position = null,
        ?Exception $previous = null,
    ) {
        parent::__construct("$code: $detail", previous: $previous);
    }
}

/** @internal A call with all its attempts. Only a publish has a key. */
final class Request
{
    /** The start of the first attempt that may have stored the message. */
    private ?float $unknownSince = null;
    /** The bytes of the body that the current attempt has read. */
    private int $offset = 0;

    /**
     * @param array<string, ?string> $query
     * @param array<string, string> $tags
     */
    public function __construct(
        public readonly string $route,
        private readonly array $query,
        private readonly array $tags = [],
        public readonly ?string $key = null,
        private readonly string $body = '',
        private readonly string $contentType = '',
        public int $wait = 0,
        private readonly ?Closure $until = null,
    ) {
    }

    public static function now(): float
    {
        return hrtime(true) / 1e9;
    }

    public function isCancelled(): bool
    {
        return $this->until && ($this->until)();
    }

    public function sleepUntil(float $time): void
    {
        while (($left = $time - self::now()) > 0 && !$this->isCancelled()) {
            usleep((int) ceil(min($left, 0.5) * 1e6));
        }
    }

    /** @return array<int, mixed> */
    public function curlOptions(string $url, #[SensitiveParameter] string $token, float $limit): array
    {
        $query = http_build_query($this->query + array_filter(['wait' => $this->wait]), arg_separator: '&');
        foreach ($this->tags as $name => $value) {
            $query .= '&tag=' . rawurlencode("$name:$value");
        }
        $headers = $token === '' ? [] : ["Authorization: Bearer $token"];
        $options = [
            CURLOPT_URL => rtrim($url, '/') . "/v1/$this->route?$query",
            CURLOPT_USERAGENT => 'fanfare-php',
            CURLOPT_HTTP_VERSION => CURL_HTTP_VERSION_1_1,
            CURLOPT_RETURNTRANSFER => true,
            CURLOPT_TIMEOUT_MS => max(1, (int) ($limit * 1000)),
            CURLOPT_NOPROGRESS => false,
            CURLOPT_XFERINFOFUNCTION => fn (): int => (int) $this->isCancelled(),
        ];
        if ($this->key !== null) {
            $this->offset = 0;
            $age = $this->unknownSince === null ? 0 : (int) ((self::now() - $this->unknownSince) * 1000);
            array_push($headers, "Idempotency-Key: $this->key", "Idempotency-Age: $age");
            array_push($headers, "Content-Type: $this->contentType", 'Expect:');
            // If a reused connection breaks, curl repeats a request that it can rewind, and so hides a lost response.
            $options += [
                CURLOPT_UPLOAD => true,
                CURLOPT_CUSTOMREQUEST => 'POST',
                CURLOPT_INFILESIZE => strlen($this->body),
                CURLOPT_READFUNCTION => $this->read(...),
                CURLOPT_FRESH_CONNECT => $this->body === '',
            ];
        }
        return $options + [CURLOPT_HTTPHEADER => $headers];
    }

    public function wasSent(CurlHandle $curl): bool
    {
        return $this->offset > 0 || curl_getinfo($curl, CURLINFO_REQUEST_SIZE) > 0;
    }

    public function record(Problem $problem, float $began): void
    {
        // A node checks the key first, so a refusal that can never be undone rules out every attempt.
        $isConflict = $problem->name === 'expectation_failed' && isset($problem->json['value']);
        if ($problem->name === 'topic_ended' || ($isConflict && $this->query['expect_value'] !== '0-0')) {
            $this->unknownSince = null;
        } elseif ($problem->isUnknown || $problem->name === 'idempotency_expired') {
            $this->unknownSince ??= $began;
        }
    }

    public function failure(Problem $last): Failure
    {
        $doubt = "the message may have been stored; the last error was {$last->getMessage()}";
        [$code, $outcome, $detail] = match (true) {
            $this->key === null => [$last->name, Outcome::None, $last->detail],
            $this->unknownSince === null => [$last->name, Outcome::NotPlaced, $last->detail],
            default => ['outcome_unknown', Outcome::Unknown, $doubt],
        };
        return new Failure($code, $outcome, $detail, $this->key, $last->json['position'] ?? null, $last->cause);
    }

    private function read(CurlHandle $curl, mixed $stream, int $length): string
    {
        $part = substr($this->body, $this->offset, $length);
        $this->offset += strlen($part);
        return $part;
    }
}

/** @internal The error of one attempt. */
final class Problem extends Exception
{
    /** @param array<string, mixed> $json */
    public function __construct(
        public readonly string $name,
        public readonly string $detail,
        public readonly bool $isUnknown,
        public readonly string $advice = 'retry_later',
        public readonly array $json = [],
        public readonly ?Exception $cause = null,
    ) {
        parent::__construct("$name: $detail");
    }

    /**
     * Reads the error of a node, or else describes the page of a proxy.
     *
     * @param array<string, mixed> $json
     */
    public static function of(string $url, int $status, array $json): self
    {
        if (is_string($json['code'] ?? null) && is_string($json['advice'] ?? null)) {
            $isUnknown = ($json['outcome'] ?? null) !== 'not_placed';
            return new self($json['code'], $json['detail'] ?? '', $isUnknown, $json['advice'], $json);
        }
        $detail = "$url did not respond as a node: check the port and any proxy";
        $isUnknown = intdiv($status, 100) !== 4 || $status === 408;
        return new self("http_$status", $detail, $isUnknown, $status === 413 ? 'give_up' : 'retry_later');
    }
}
