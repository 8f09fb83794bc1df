#!/usr/bin/env bash
# shellcheck disable=SC2046,SC2086 # Word splitting turns the tabs of the text output into spaces.
# The life of a stream by the AWS CLI: `life.sh STREAM`. What it tells on stdout is read by ../story.py.
# The CLI has no SubscribeToShard.
set -euo pipefail

stream=$1
parent=shardId-000000000000
# The middle of the first of two shards: 2^126.
middle=85070591730234615865843651857942052864
# Records of one call, and calls of the writer after the split.
batch=10
batches_after=2

folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT

kinesis() { aws kinesis "$@" --output text; }

describe() {
    kinesis describe-stream-summary --stream-name "$stream" \
        --query 'StreamDescriptionSummary.[StreamStatus, OpenShardCount, RetentionPeriodHours]'
}

tell_description() { echo "described" $(describe); }

# Tells the error's type, as `An error occurred (TYPE) when calling the … operation` names it.
refused() {
    if "$@" >"$folder/out" 2>"$folder/err"; then
        echo "not refused: $*" >&2
        exit 1
    fi
    sed -n 's/^.*An error occurred (\([A-Za-z]*\)) when calling.*$/refused \1/p' "$folder/err"
}

# Writes without a pause until some time after the split. Any error is the end of it.
write() {
    local n=1 left=$batches_after nth entries
    while [ "$left" -gt 0 ]; do
        if [ -e "$folder/split" ]; then left=$((left - 1)); fi
        entries=()
        for ((nth = n; nth < n + batch; nth++)); do
            printf %s "$nth" >"$folder/$nth"
            entries+=("PartitionKey=key-$((nth % 16)),Data@=fileb://$folder/$nth")
        done
        kinesis put-records --stream-name "$stream" --records "${entries[@]}" \
            --query 'Records[].[ShardId, SequenceNumber, ErrorCode]' >"$folder/answer"
        while read -r shard number error; do
            [ "$error" = None ]
            echo "acknowledged $shard $number key-$((n % 16)) $n"
            n=$((n + 1))
        done <"$folder/answer"
        touch "$folder/writing"
    done
}

read_shard() {
    local position behind count shard=$1 number key data
    position=$(kinesis get-shard-iterator --stream-name "$stream" --shard-id "$shard" \
        --shard-iterator-type TRIM_HORIZON)
    while [ "$position" != None ]; do
        kinesis get-records --shard-iterator "$position" >"$folder/answer" \
            --query '[[NextShardIterator, MillisBehindLatest], Records[].[SequenceNumber, PartitionKey, Data]]'
        count=0
        {
            read -r position behind
            while read -r number key data; do
                echo "read $shard $number $key $(base64 --decode <<<"$data")"
                count=$((count + 1))
            done
        } <"$folder/answer"
        if [ "$count" = 0 ] && [ "$behind" = 0 ]; then break; fi
    done
}

refused describe
kinesis create-stream --stream-name "$stream" --shard-count 2
kinesis wait stream-exists --stream-name "$stream"
tell_description
refused kinesis create-stream --stream-name "$stream" --shard-count 2

kinesis add-tags-to-stream --stream-name "$stream" --tags team=clicks,tier=gold
kinesis remove-tags-from-stream --stream-name "$stream" --tag-keys tier
echo "tagged" $(kinesis list-tags-for-stream --stream-name "$stream" --query 'Tags[].[Key, Value]')
kinesis increase-stream-retention-period --stream-name "$stream" --retention-period-hours 48
tell_description
kinesis decrease-stream-retention-period --stream-name "$stream" --retention-period-hours 24

told=$(kinesis put-record --stream-name "$stream" --partition-key key-0 --data "fileb://"<(printf 0) \
    --query '[ShardId, SequenceNumber]')
echo "acknowledged" $told key-0 0
write &
writer=$!
while kill -0 "$writer" && [ ! -e "$folder/writing" ]; do sleep 0.1; done
kinesis split-shard --stream-name "$stream" --shard-to-split "$parent" --new-starting-hash-key "$middle"
until [[ $(describe) == $'ACTIVE\t3\t'* ]]; do :; done
touch "$folder/split"
wait "$writer"
tell_description

for shard in $(kinesis list-shards --stream-name "$stream" --query 'Shards[].ShardId'); do
    read_shard "$shard"
done
kinesis delete-stream --stream-name "$stream"
kinesis wait stream-not-exists --stream-name "$stream"
refused describe
