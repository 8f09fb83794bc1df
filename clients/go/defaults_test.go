package anabranch

import (
	"log/slog"
	"testing"
	"time"
)

var endpointVariables = []string{"ANABRANCH_ENDPOINT", "ANABRANCH_PROFILE", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_KINESIS"}

// Programs rely on these values. A change needs a required action in the changelog.
func TestTheReleasedDefaultsStay(t *testing.T) {
	for _, name := range append(endpointVariables, "AWS_REGION", "AWS_DEFAULT_REGION") {
		t.Setenv(name, "")
	}
	var worker Worker
	equal(t, worker.resolve(), nil)
	equal(t, worker.Client.Endpoints, []string{"http://127.0.0.1:4567"})
	equal(t, worker.Client.Region, "us-east-1")
	equal(t, worker.Client.BasicCredentials, false)
	equal(t, worker.Client.Logger, slog.Default())
	equal(t, worker.MaxCallTime, 300*time.Second)
	equal(t, worker.MaxWait, 0)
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
