// Package anabranch writes records to the streams of an Anabranch cluster, and processes them in consumer groups.
//
//   - A [Producer] sends records in batches. It stores each one once, in order for each partition key, also across
//     retries, failovers and reshards.
//   - A [Worker] shares a stream's shards with the other workers of its group, and stores their checkpoints. It
//     delivers each record at least once.
//   - A [Client] holds the endpoints and credentials of both. Its zero value reads them from the environment, and
//     otherwise uses a local "anabranch dev". [Client.Dial] connects the generated stubs in anabranch/anabranchv1,
//     which have all other calls.
//
// # Blocking and cancellation
//
// A context limits only the wait of the call that gets it. It never withdraws a record that [Producer.Put] has queued.
//
//	call        blocks                                 when its context ends
//	Put         while the buffer is full               the record is not queued
//	Wait        until its record has a result          the record is still sent
//	Flush       until all earlier records have one     they are still sent
//	Close       as Flush                               only at its deadline: they fail, and some may be stored
//	Run         until its context ends, or a failure   it waits for the handler's puts, checkpoints and leaves
//
// # Errors
//
// Producers and workers retry temporary failures by themselves, and move to the next endpoint. An error from them is
// therefore permanent, or has outlasted the retries. A failure that the cluster reports is an [*Error] with the AWS
// error code, and [AsError] also extracts one from the error of a stub. If [Error.MayBeStored] is set, putting that
// record again can store it twice.
package anabranch
