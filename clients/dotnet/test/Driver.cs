// Lets the conformance tests use the library (clients/conformance/README.md).
using System.Text.Json;
using System.Text.Json.Nodes;
using Fanfare;

var json = new JsonSerializerOptions { PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower, MaxDepth = 128 };
var subscriptions = new Dictionary<string, CancellationTokenSource>();
FanfareClient client = null!;
while (Console.ReadLine() is { } line && JsonNode.Parse(line, null, new() { MaxDepth = 128 }) is { } command)
{
    var (verb, name) = ($"{command["do"]}", $"{command["as"]}");
    if (verb == "close" && name == "") break;
    var running = Run(verb, name, command);
    if (verb != "subscribe") await running;
}
await Say("", "closed");

async Task Run(string verb, string name, JsonNode c)
{
    var (topic, failed) = ($"{c["topic"]}", verb == "subscribe" ? "done" : "failed");
    try
    {
        switch (verb)
        {
            case "connect":
                var tokens = new Queue<string>(Strings(c["tokens"]));
                string Next() => tokens.Count > 1 ? tokens.Dequeue() : tokens.Peek();
                string Fetch() => Next() is not "throw" and var token ? token : throw new IOException("no token");
                client = new(Strings(c["urls"]))
                {
                    Key = (string?)c["key"],
                    Token = tokens.Count == 0 ? null : _ => Task.FromResult(Fetch()),
                    Timeout = TimeSpan.FromMilliseconds((int?)c["patience"] ?? 30_000),
                };
                await Say(name, "status");
                break;
            case "subscribe":
                subscriptions[name] = new();
                await client.SubscribeAsync(topic, (string?)c["from"], Printer(name, c), subscriptions[name].Token);
                await Say(name, "done");
                break;
            case "close":
                subscriptions[name].Cancel();
                break;
            case "publish":
                var data = c["data"]?.GetValueKind() == JsonValueKind.String ? $"{c["data"]}" : (object?)c["data"];
                data ??= c["data_base64"]?.Deserialize<byte[]>();
                await Say(name, "acked", await client.PublishAsync(topic, data, c.Deserialize<PublishOptions>(json)));
                break;
            case "state":
                var state = await client.StateAsync(topic);
                await Say(name, "state", new { state.Cursor, Position = state.Position($"{c["set"]}") });
                break;
            case "grant":
                var (subject, rights) = ($"{c["subject"]}", c["rights"].Deserialize<Rights>(json)!);
                var signed = Tokens.Grant($"{c["secret"]}", subject, rights, TimeSpan.FromHours(1));
                await Say(name, "granted", new { Token = signed, Segment = Tokens.Segment(subject) });
                break;
        }
    }
    catch (FanfareException e)
    {
        var outcome = JsonNamingPolicy.SnakeCaseLower.ConvertName($"{e.Outcome}");
        await Say(name, failed, new { e.Code, outcome, e.Detail, e.Key, e.Position });
    }
    catch (Exception e)
    {
        await Say(name, failed, e is OperationCanceledException ? null : new { Code = "thrown", Detail = $"{e}" });
    }
}

Handler Printer(string name, JsonNode c) => new(
    async m =>
    {
        object data = m.ContentType.Contains("json") ? m.Json<JsonElement>() : m.Text;
        await Say(name, "message",
            new { m.Topic, m.Position, data, DataBase64 = m.Data, m.ContentType, m.Tags, m.Event, m.By, m.End, m.Set, m.Unset });
        await Task.Delay((int?)c["slow"] ?? 0);
        if (m.Text == (string?)c["throws"]) throw new IOException("the handler failed");
    },
    gap => Say(name, "gap", gap),
    c["cursors"] is null ? null : cursor => Say(name, "cursor", new { cursor }),
    head => Say(name, "ready", new { head }));

Task Say(string name, string saw, object? fields = null)
{
    var rest = fields is null ? "}" : $",{JsonSerializer.Serialize(fields, json)[1..]}";
    return Console.Out.WriteLineAsync($"{{\"saw\":\"{saw}\",\"as\":\"{name}\"{rest}");
}

static string[] Strings(JsonNode? list) => [.. list?.AsArray().Select(item => $"{item}") ?? []];
