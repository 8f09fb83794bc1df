// A record processor that speaks the MultiLang protocol. It logs each record and checkpoints after each batch.
//
//     dotnet build --output out
//     anabranch multilang --properties-file app.properties
//
// Stdin and stdout carry the protocol. The daemon logs stderr.

using System.Text;
using System.Text.Json.Nodes;

Console.InputEncoding = Console.OutputEncoding = new UTF8Encoding(false);

while (Receive() is { } message)
{
    var action = (string?)message["action"];
    switch (action)
    {
        case "processRecords":
            foreach (var record in message["records"]!.AsArray())
            {
                var data = Encoding.UTF8.GetString(Convert.FromBase64String((string)record!["data"]!));
                Console.Error.WriteLine($"read {record["partitionKey"]} {data}");
            }
            Checkpoint();
            break;
        // The children of a shard start only after the checkpoint in shardEnded.
        case "shardEnded" or "shutdownRequested":
            Checkpoint();
            break;
    }
    Send(new() { ["action"] = "status", ["responseFor"] = action });
}

// Stores the position of the last delivered record.
static void Checkpoint()
{
    Send(new() { ["action"] = "checkpoint", ["sequenceNumber"] = null, ["subSequenceNumber"] = null });
    if (Receive()?["error"] is { } error)
    {
        Console.Error.WriteLine($"cannot checkpoint, so the next owner repeats these records: {error}");
    }
}

static JsonNode? Receive() => Console.ReadLine() is { } line ? JsonNode.Parse(line) : null;

static void Send(JsonObject message) => Console.WriteLine(message.ToJsonString());
