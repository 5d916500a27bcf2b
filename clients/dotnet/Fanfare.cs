using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Security.Cryptography;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.RegularExpressions;

namespace Fanfare;

/// <summary>A client of a fanfare cluster. It is safe for concurrent use, so one is enough.</summary>
public sealed class FanfareClient
{
    private const int AttemptSeconds = 10; // Twice the time in which a node responds.
    private const int PollSeconds = 25; // Below the idle timeout of common proxies.
    private const int MaxRenewals = 3; // More new tokens in a row would be rejected too.
    private const string Start = @"\A([a-z]{1,12}(:.*)?|\d+-\d+)\z";

    private static readonly SocketsHttpHandler SharedHandler = new()
    {
        AllowAutoRedirect = false,
        UseCookies = false,
        ConnectTimeout = TimeSpan.FromSeconds(AttemptSeconds),
        PooledConnectionLifetime = TimeSpan.FromMinutes(5), // Changes in DNS take effect after this time.
    };

    private readonly string[] _urls;
    private readonly string? _key;
    private volatile int _node;
    private volatile string? _credential;

    /// <summary>Creates a client of these nodes, or of their load balancer, without contacting one.</summary>
    public FanfareClient(params string[] urls)
    {
        static bool IsValid(string url) =>
            Uri.TryCreate(url, UriKind.Absolute, out var uri) && uri.Scheme is "http" or "https";
        _urls = urls.Length > 0 && urls.All(IsValid)
            ? [.. urls.Select(url => url.TrimEnd('/'))]
            : throw new ArgumentException("give URLs such as http://127.0.0.1:8080", nameof(urls));
        _node = Random.Shared.Next(urls.Length);
    }

    /// <summary>An API key, or a fixed token.</summary>
    public string? Key
    {
        private get => _key;
        init => _key = IsPrintable($"{value}".Trim()) ? value : throw new ArgumentException("the key must be printable ASCII");
    }

    /// <summary>Is called for the first request, and whenever a node has rejected its last result.</summary>
    public Func<CancellationToken, Task<string>>? Token { get; init; }

    /// <summary>The limit for publishing or reading a state, with retries.</summary>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>For a private certificate authority, or a proxy. It must not repeat or redirect requests.</summary>
    public HttpMessageHandler HttpHandler { get; init; } = SharedHandler;

    /// <summary>Receives repeated failures and unhandled gaps.</summary>
    public Action<string> Log { get; init; } = Console.Error.WriteLine;

    /// <summary>
    /// Stores a message once, however often it has to retry. A string is sent as text, a byte array as it is, null as
    /// an empty message, and anything else as JSON with names in camel case.
    /// </summary>
    /// <exception cref="FanfareException">Also if it is cancelled, since the message has an outcome then.</exception>
    public async Task<Ack> PublishAsync(
        string topic, object? data, PublishOptions? options = null, CancellationToken cancellationToken = default)
    {
        var o = options ?? new();
        if (!IsPrintable(o.Key + o.ContentType))
        {
            const string detail = "the key and the content type must be printable ASCII";
            throw new FanfareException("invalid_argument", Outcome.NotPlaced, detail);
        }
        if (o.Tags?.Keys.Any(name => name.Contains(':')) == true)
        {
            throw new FanfareException("invalid_argument", Outcome.NotPlaced, "the name of a tag cannot contain a colon");
        }
        var (body, type) = (data ?? "") switch
        {
            string text => (Encoding.UTF8.GetBytes(text), "text/plain; charset=utf-8"),
            byte[] bytes => (bytes, "application/octet-stream"),
            _ => (JsonSerializer.SerializeToUtf8Bytes(data, Formats.Payload), "application/json"),
        };
        (string, string?)[] query =
        [
            ("topic", topic),
            ("event", o.Event),
            ("author", o.Author),
            ("expect", o.Expect),
            ("end", o.End),
            ("set", o.Set),
            ("unset", o.Unset),
            ("expect_value", o.ExpectValue),
            .. o.Tags?.Select(tag => ("tag", $"{tag.Key}:{tag.Value}")) ?? [],
        ];
        var key = string.IsNullOrEmpty(o.Key) ? Guid.NewGuid().ToString() : o.Key;
        var request = new Request("publish", query, key, body, o.ContentType ?? type);
        var ack = await CallAsync(request, Timeout, cancellationToken).ConfigureAwait(false);
        return new(ack.Text("position")!, ack.Text("reached")!, ack.GetProperty("duplicate").GetBoolean());
    }

    /// <summary>
    /// Delivers the messages of a topic or pattern once and in order, through any outage, until the topic has ended.
    /// It starts <paramref name="from"/> a saved cursor, a position, "latest" (or null), "earliest", "first", "last:N"
    /// or "time:TIME".
    /// </summary>
    /// <exception cref="FanfareException">A node has refused the subscription for good.</exception>
    /// <exception cref="OperationCanceledException">The subscription was cancelled.</exception>
    public async Task SubscribeAsync(
        string topic, string? from, Handler handler, CancellationToken cancellationToken = default)
    {
        var kind = topic.Contains('*') || topic.Contains('>') ? "pattern" : "topic";
        from = from?.Trim() ?? "";
        var (start, cursor) = Regex.IsMatch(from, Start) ? (from, "") : ("latest", from);
        UInt128 highest = 0;
        // The first poll does not wait, so that the subscription has a cursor before it is ready.
        for (var wait = 0; ; wait = PollSeconds)
        {
            var request = new Request("poll", [(kind, topic), ("from", start), ("cursor", cursor)]) { Wait = wait };
            // The handler runs in the caller's synchronization context.
            var page = await CallAsync(request, System.Threading.Timeout.InfiniteTimeSpan, cancellationToken);
            var status = page.GetProperty(kind + "s").GetProperty(topic);
            if (wait == 0 && cursor != "" && status.Text("answer") == "latest")
            {
                throw new FanfareException("bad_cursor", Outcome.None, $"the cursor is not one of {topic}");
            }
            if (wait == 0 && handler.OnReady is { } onReady)
            {
                await onReady(status.Text("head"));
            }
            foreach (var item in page.GetProperty("items").EnumerateArray())
            {
                cancellationToken.ThrowIfCancellationRequested();
                highest = await DeliverAsync(item, kind == "topic" ? highest : 0, handler);
            }
            var next = page.Text("cursor")!;
            if (next != cursor && handler.OnCursor is { } onCursor)
            {
                await onCursor(next);
            }
            if (status.Text("end") is not null)
            {
                return;
            }
            cursor = next;
        }
    }

    /// <summary>Reads the current values of a topic.</summary>
    /// <exception cref="FanfareException">The request was refused, or has timed out.</exception>
    public async Task<State> StateAsync(string topic, CancellationToken cancellationToken = default)
    {
        var json = await CallAsync(new("state", [("topic", topic)]), Timeout, cancellationToken).ConfigureAwait(false);
        var values = json.GetProperty("items").EnumerateArray().Select(Message.Parse).ToDictionary(value => value.Set!);
        return new(values, json.Text("head")!, json.Text("cursor")!, json.Text("end"));
    }

    // Passes on an item unless it is a duplicate, and returns the new highest position.
    private async Task<UInt128> DeliverAsync(JsonElement item, UInt128 highest, Handler handler)
    {
        if (item.Text("type") == "gap")
        {
            var gap = item.Deserialize<Gap>(Formats.Protocol)!;
            if (handler.OnGap is { } onGap)
            {
                await onGap(gap);
            }
            else
            {
                Log($"fanfare: messages of {gap.Topic ?? item.Text("pattern")} were missed: {gap.Reason}");
            }
            return gap.Reason == "position_ahead" ? Rank(gap.To) : UInt128.Max(highest, Rank(gap.To));
        }
        if (item.Text("type") != "message" || Rank(item.Text("position")) <= highest)
        {
            return highest;
        }
        var message = Message.Parse(item);
        if (message is not { Event: "fanfare.keepalive", End: null, Set: null, Unset: null })
        {
            await handler.OnMessage(message);
        }
        return Rank(message.Position);
    }

    private static UInt128 Rank(string? position) =>
        position?.Split('-').Select(ulong.Parse).ToArray() is [var epoch, var offset] ? new UInt128(epoch, offset) : 0;

    private static bool IsPrintable(string text) => text.All(c => c is >= ' ' and <= '~');

    // Repeats a request until it succeeds, is refused for good, or times out.
    private async Task<JsonElement> CallAsync(Request request, TimeSpan timeout, CancellationToken cancellation)
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancellation);
        deadline.CancelAfter(timeout);
        var maxBackoff = timeout < TimeSpan.Zero ? 30 : Math.Min(30, timeout.TotalSeconds / 8);
        for (int tries = 0, renewals = 0, node = _node; ; tries++)
        {
            var began = Stopwatch.StartNew();
            // Each round over the nodes gets more time, since a large response may need it.
            var limit = TimeSpan.FromSeconds(request.Wait + AttemptSeconds * Math.Min(1 + tries / _urls.Length, 6));
            var (json, problem) = await AttemptAsync(_urls[node], request, limit, deadline.Token).ConfigureAwait(false);
            if (problem is null)
            {
                return json;
            }
            request.Record(problem, began);
            var isRejected = problem.Advice == "reauthenticate";
            if (isRejected)
            {
                _credential = null;
            }
            if (problem.Advice == "give_up" || (isRejected && (Token is null || renewals == MaxRenewals)))
            {
                throw request.Failure(problem);
            }
            var delay = Random.Shared.NextDouble() * Math.Min(maxBackoff, 0.5 * Math.Pow(2, tries));
            // A revocation also covers the tokens that are signed just after it.
            delay += problem.RetryAfterSeconds + (problem.Code == "unauthenticated" ? renewals++ : 0);
            if (tries >= 2)
            {
                Log($"fanfare: retrying a {request.Route} after {problem}");
            }
            request.Wait = 0; // A poll that does not wait shows at once that the failures are over.
            _node = node = (node + 1) % _urls.Length;
            var pause = Task.Delay(TimeSpan.FromSeconds(delay), deadline.Token);
            await pause.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (deadline.IsCancellationRequested)
            {
                throw request.Key is null && cancellation.IsCancellationRequested
                    ? new OperationCanceledException(cancellation)
                    : request.Failure(problem);
            }
        }
    }

    private async Task<(JsonElement, Problem?)> AttemptAsync(
        string url, Request request, TimeSpan limit, CancellationToken deadline)
    {
        using var timer = CancellationTokenSource.CreateLinkedTokenSource(deadline);
        timer.CancelAfter(limit);
        string token;
        try
        {
            token = _credential ??= await FetchCredentialAsync(timer.Token).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            return (default, new("token_failed", error.Message, false, Cause: error));
        }
        using var message = request.ToHttp(url, token);
        using var http = new HttpMessageInvoker(HttpHandler, disposeHandler: false);
        try
        {
            using var response = await http.SendAsync(message, timer.Token).ConfigureAwait(false);
            var json = Formats.Parse(await response.Content.ReadAsByteArrayAsync(timer.Token).ConfigureAwait(false));
            var status = (int)response.StatusCode;
            var isResult = status == 200 && json.Text(request.Key is null ? "cursor" : "position") is not null;
            return (json, isResult ? null : Problem.Of(url, status, json));
        }
        catch (Exception error) when (error is HttpRequestException or IOException or OperationCanceledException)
        {
            var detail = error is OperationCanceledException ? "no response in time" : error.GetBaseException().Message;
            var wasSent = message.Content is TrackedContent { WasSent: true };
            return (default, new("unreachable", $"{url}: {detail}", wasSent, Cause: error));
        }
    }

    private async Task<string> FetchCredentialAsync(CancellationToken cancellation)
    {
        var given = Token is null ? Key : await Token(cancellation).WaitAsync(cancellation).ConfigureAwait(false);
        var token = given?.Trim() ?? "";
        return IsPrintable(token) ? token : throw new FormatException("a token must be printable ASCII");
    }
}

/// <summary>The optional parts of a message.</summary>
/// <param name="Key">The idempotency key. The default is a random one.</param>
/// <param name="Event">The name of the event.</param>
/// <param name="Tags">Up to 16 labels.</param>
/// <param name="Author">The user in whose name a backend publishes.</param>
/// <param name="Expect">Publishes only if this position is the topic's head.</param>
/// <param name="End">Ends the topic: "done", "failed" or "stopped".</param>
/// <param name="Set">The name of the value that the message becomes.</param>
/// <param name="Unset">The name of the value that the message removes.</param>
/// <param name="ExpectValue">Publishes only if that value has this <see cref="State.Position"/>.</param>
/// <param name="ContentType">Replaces the type that follows from the data.</param>
public sealed record PublishOptions(
    string? Key = null, string? Event = null, IReadOnlyDictionary<string, string>? Tags = null, string? Author = null,
    string? Expect = null, string? End = null, string? Set = null, string? Unset = null, string? ExpectValue = null,
    string? ContentType = null);

/// <summary>
/// Receives the events of a subscription, one at a time. An exception ends the subscription, and the cursor stays
/// before the item that caused it.
/// </summary>
/// <param name="OnMessage">Receives each message.</param>
/// <param name="OnGap">Without it, gaps are logged.</param>
/// <param name="OnCursor">Receives a cursor to save, once all items before it are handled.</param>
/// <param name="OnReady">Receives the head. Every message that is published from then on will arrive.</param>
public sealed record Handler(
    Func<Message, Task> OnMessage, Func<Gap, Task>? OnGap = null, Func<string, Task>? OnCursor = null,
    Func<string?, Task>? OnReady = null);

/// <summary>Confirms that a message is stored. It is a duplicate if its key was published before.</summary>
public sealed record Ack(string Position, string Reached, bool Duplicate);

/// <summary>The messages after From, up to To, are gone. A gap of a whole pattern has only a reason.</summary>
public sealed record Gap(string Reason, string? Topic, string? From, string? To, ulong? Missed);

/// <summary>A message of a topic.</summary>
public sealed record Message(
    string Topic, string Position, DateTimeOffset Time, byte[] Data, string ContentType,
    IReadOnlyDictionary<string, string> Tags, string? Event, string? By, string? End, string? Set, string? Unset)
{
    /// <summary>The data as text.</summary>
    public string Text => Encoding.UTF8.GetString(Data);

    /// <summary>Parses the data, by default with names in any case.</summary>
    public T? Json<T>(JsonSerializerOptions? options = null) =>
        JsonSerializer.Deserialize<T>(Data, options ?? Formats.Payload);

    internal static Message Parse(JsonElement item)
    {
        var type = item.Text("content_type")!;
        var isJson = Regex.IsMatch(type, @"(?i)^\s*(application/|[^;]*\+)json\s*(;|$)", RegexOptions.CultureInvariant);
        var data = item.TryGetProperty("data", out var value)
            ? Encoding.UTF8.GetBytes(isJson ? value.GetRawText() : value.ToString())
            : item.GetProperty("data_base64").GetBytesFromBase64();
        var tags = item.TryGetProperty("tags", out var given) ? given.Deserialize<Dictionary<string, string>>()! : [];
        return new(
            item.Text("topic")!, item.Text("position")!, item.GetProperty("time").GetDateTimeOffset(), data, type, tags,
            item.Text("event"), item.Text("by"), item.Text("end"), item.Text("set"), item.Text("unset"));
    }
}

/// <summary>The values of a topic by name. Subscribe from the cursor to get every later change.</summary>
public sealed record State(IReadOnlyDictionary<string, Message> Values, string Head, string Cursor, string? End)
{
    /// <summary>Returns what ExpectValue needs to replace this value, or to create it if it is missing.</summary>
    public string Position(string name) => Values.GetValueOrDefault(name)?.Position ?? "0-0";
}

/// <summary>Whether the message of a failed call was stored.</summary>
public enum Outcome
{
    /// <summary>The call was not a publish.</summary>
    None,
    /// <summary>This call did not store the message, and never will.</summary>
    NotPlaced,
    /// <summary>The message may have been stored.</summary>
    Unknown,
}

/// <summary>An error that remains after all safe retries.</summary>
public sealed class FanfareException(string code, Outcome outcome, string detail, Exception? cause = null)
    : Exception($"{code}: {detail}", cause)
{
    /// <summary>The kind of error, such as "forbidden".</summary>
    public string Code { get; } = code;
    /// <inheritdoc cref="Fanfare.Outcome"/>
    public Outcome Outcome { get; } = outcome;
    /// <summary>An explanation for people.</summary>
    public string Detail { get; } = detail;
    /// <summary>The idempotency key of the publish.</summary>
    public string? Key { get; init; }
    /// <summary>With idempotency_mismatch, the position of the message that has the key.</summary>
    public string? Position { get; init; }
}

/// <summary>The topics and patterns that a token allows. Put ids through <see cref="Tokens.Segment"/>.</summary>
public sealed record Rights(
    string[]? Subscribe = null, string[]? Publish = null, string[]? History = null, string[]? Presence = null,
    string[]? Delete = null, string[]? Author = null, bool Admin = false, JsonElement? MemberData = null);

/// <summary>Signs the tokens of your users.</summary>
public static class Tokens
{
    private const string Pattern = @"\A(?=[!-~]{1,255}\z)((\*|[^*>.]+)\.)*(\*|>|[^*>.]+)\z";

    /// <summary>Signs a token with the secret that the nodes have as FANFARE_AUTH__SECRET.</summary>
    public static string Grant(string secret, string subject, Rights rights, TimeSpan ttl)
    {
        ArgumentNullException.ThrowIfNull(secret);
        var key = Encoding.UTF8.GetBytes(secret.TrimStart('\uFEFF').Trim());
        Require(key.Length >= 32, "the secret must have at least 32 bytes");
        var isSubject = Encoding.UTF8.GetByteCount(subject) is >= 1 and <= 128 && subject[0] != '$';
        Require(isSubject, "the subject must have 1 to 128 bytes, and not begin with $");
        Require(ttl.TotalSeconds >= 1, "the ttl must be at least a second");
        string[]?[] lists = [rights.Subscribe, rights.Publish, rights.History, rights.Presence, rights.Delete, rights.Author];
        foreach (var pattern in lists.SelectMany(list => list ?? []))
        {
            Require(Regex.IsMatch(pattern, Pattern), $"{pattern} is not a pattern: put ids through Segment");
        }
        var now = DateTimeOffset.UtcNow.ToUnixTimeSeconds();
        var claims = new { sub = subject, iat = now, exp = now + (long)ttl.TotalSeconds, fanfare = rights };
        var header = Base64("""{"alg":"HS256","typ":"JWT"}"""u8);
        var body = $"{header}.{Base64(JsonSerializer.SerializeToUtf8Bytes(claims, Formats.Protocol))}";
        return $"{body}.{Base64(HMACSHA256.HashData(key, Encoding.UTF8.GetBytes(body)))}";
    }

    /// <summary>Escapes an id as one segment of a topic, so that a user named "*" cannot read everything.</summary>
    public static string Segment(string id) => string.Concat(Encoding.UTF8.GetBytes(id).Select(b =>
        (char)b is <= ' ' or > '~' or '.' or '*' or '>' or '%' ? $"%{b:X2}" : $"{(char)b}"));

    private static string Base64(ReadOnlySpan<byte> bytes) =>
        Convert.ToBase64String(bytes).Replace('+', '-').Replace('/', '_').TrimEnd('=');

    private static void Require(bool condition, string message)
    {
        if (!condition)
        {
            throw new ArgumentException(message);
        }
    }
}

// A call with all its attempts. Only a publish has a key.
internal sealed record Request(
    string Route, (string Name, string? Value)[] Query, string? Key = null, byte[]? Body = null, string? Type = null)
{
    private Stopwatch? _unknownSince; // It runs from the first attempt that may have stored the message.

    public int Wait { get; set; }

    public HttpRequestMessage ToHttp(string url, string token)
    {
        var pairs = Query.Where(p => p.Value is not null).Select(p => $"{p.Name}={Uri.EscapeDataString(p.Value!)}");
        var target = $"{url}/v1/{Route}?{string.Join('&', pairs)}{(Wait > 0 ? $"&wait={Wait}" : "")}";
        var message = new HttpRequestMessage(Body is null ? HttpMethod.Get : HttpMethod.Post, target);
        message.Headers.Add("User-Agent", "fanfare-dotnet");
        message.Headers.Authorization = token == "" ? null : new("Bearer", token);
        if (Body is not null)
        {
            var age = _unknownSince?.ElapsedMilliseconds ?? 0;
            message.Headers.Add("Idempotency-Key", Key);
            message.Headers.Add("Idempotency-Age", age.ToString(CultureInfo.InvariantCulture));
            message.Content = new TrackedContent(Body);
            message.Content.Headers.TryAddWithoutValidation("Content-Type", Type);
        }
        return message;
    }

    public void Record(Problem problem, Stopwatch began)
    {
        // A node checks the key first, so a refusal that can never be undone rules out every attempt.
        var isConflict = problem.Code == "expectation_failed" && problem.Json.Text("value") is not null;
        if (problem.Code == "topic_ended" || (isConflict && !Query.Contains(("expect_value", "0-0"))))
        {
            _unknownSince = null;
        }
        else if (problem.IsUnknown || problem.Code == "idempotency_expired")
        {
            _unknownSince ??= began;
        }
    }

    public FanfareException Failure(Problem last)
    {
        var (code, outcome, detail) = (Key, _unknownSince) switch
        {
            (null, _) => (last.Code, Outcome.None, last.Detail),
            (_, null) => (last.Code, Outcome.NotPlaced, last.Detail),
            _ => ("outcome_unknown", Outcome.Unknown, $"the message may have been stored; the last error was {last}"),
        };
        return new(code, outcome, detail, last.Cause) { Key = Key, Position = last.Json.Text("position") };
    }
}

// A body that knows whether it has reached a connection.
internal sealed class TrackedContent(byte[] bytes) : HttpContent
{
    public bool WasSent { get; private set; }

    protected override Task SerializeToStreamAsync(Stream stream, TransportContext? context)
    {
        WasSent = true;
        return stream.WriteAsync(bytes).AsTask();
    }

    protected override bool TryComputeLength(out long length)
    {
        length = bytes.Length;
        return true;
    }
}

// The error of one attempt.
internal sealed record Problem(
    string Code, string Detail, bool IsUnknown, string? Advice = null, JsonElement Json = default, Exception? Cause = null)
{
    public double RetryAfterSeconds =>
        uint.TryParse(Json.Text("retry_after_ms"), out var ms) ? Math.Min(ms / 1000.0, 300) : 0;

    // Reads the error of a node, or else describes the page of a proxy.
    public static Problem Of(string url, int status, JsonElement json)
    {
        if (json.Text("code") is { } code && json.Text("advice") is { } advice)
        {
            return new(code, json.Text("detail") ?? "", json.Text("outcome") != "not_placed", advice, json);
        }
        var detail = $"{url} did not respond as a node: check the port and any proxy";
        return new($"http_{status}", detail, status is < 400 or 408 or >= 500, status == 413 ? "give_up" : null);
    }

    public override string ToString() => $"{Code}: {Detail}";
}

internal static class Formats
{
    private const int MaxDepth = 128; // A payload may have 100 levels, and the default limit is 64.

    public static readonly JsonSerializerOptions Payload = new(JsonSerializerDefaults.Web)
    {
        MaxDepth = MaxDepth,
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping, // Escapes would count against the size limit.
    };

    public static readonly JsonSerializerOptions Protocol = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingDefault,
    };

    public static JsonElement Parse(byte[] body)
    {
        try
        {
            using var document = JsonDocument.Parse(body, new() { MaxDepth = MaxDepth });
            return document.RootElement.Clone();
        }
        catch (JsonException)
        {
            return default;
        }
    }

    public static string? Text(this JsonElement json, string name) =>
        json.ValueKind == JsonValueKind.Object && json.TryGetProperty(name, out var value)
            && value.ValueKind != JsonValueKind.Null ? value.ToString() : null;
}
