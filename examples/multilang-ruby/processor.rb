# A record processor that speaks the MultiLang protocol. It logs each record and checkpoints after each batch.
#
#     anabranch multilang --properties-file app.properties
#
# Stdin and stdout carry the protocol. The daemon logs stderr.

require "json"

$stdin.set_encoding("UTF-8")
$stdout.sync = true

# Stores the position of the last delivered record.
def checkpoint
  puts JSON.generate(action: "checkpoint", sequenceNumber: nil, subSequenceNumber: nil)
  error = JSON.parse($stdin.readline)["error"]
  warn "cannot checkpoint, so the next owner repeats these records: #{error}" if error
end

while (line = $stdin.gets)
  message = JSON.parse(line)
  case message["action"]
  when "processRecords"
    message["records"].each do |record|
      data = record["data"].unpack1("m").force_encoding("UTF-8")
      warn "read #{record["partitionKey"]} #{data}"
    end
    checkpoint
  when "shardEnded", "shutdownRequested"
    # The children of a shard start only after the checkpoint in shardEnded.
    checkpoint
  end
  puts JSON.generate(action: "status", responseFor: message["action"])
end
