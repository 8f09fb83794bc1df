package anabranch

import (
	"log/slog"
	"testing"
	"time"
)

// Programs rely on these values. Never change one.
func TestTheDefaultsOfVersion0_6Stay(t *testing.T) {
	for _, name := range []string{"ANABRANCH_ENDPOINT", "AWS_REGION", "AWS_DEFAULT_REGION"} {
		t.Setenv(name, "")
	}
	var worker Worker
	equal(t, worker.resolve(), nil)
	equal(t, worker.Client.Endpoints, []string{"http://127.0.0.1:4567"})
	equal(t, worker.Client.Region, "us-east-1")
	equal(t, worker.Client.Logger, slog.Default())
	request := worker.request()
	equal(t, request.MaxRecords, 500)
	equal(t, request.LeaseTime, nil)
	equal(t, request.Start, nil)

	producer := must(NewProducer("unused", ProducerOptions{}))
	equal(t, producer.options.Linger, 20*time.Millisecond)
	equal(t, producer.options.BufferBytes, 32<<20)
	equal(t, producer.options.RetryTimeout, 90*time.Second)
	equal(t, producer.Close(t.Context()), nil)
}
