// Puts one record and consumes it, with OpenTelemetry's gRPC instrumentation: `instrumented STREAM`.
// It prints the name and the span ID of each call.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"google.golang.org/grpc"

	"anabranch"
)

func main() {
	recorder := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSpanProcessor(recorder)))
	otel.SetTextMapPropagator(propagation.TraceContext{})
	client := anabranch.Client{
		DialOptions: []grpc.DialOption{grpc.WithStatsHandler(otelgrpc.NewClientHandler())},
	}

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	producer, err := anabranch.NewProducer(os.Args[1], anabranch.ProducerOptions{Client: client})
	check(err)
	_, err = producer.Put(ctx, "ann", []byte("apples"))
	check(err)
	check(producer.Close(ctx))

	worker := anabranch.Worker{Client: client, Stream: os.Args[1], Group: "billing"}
	check(worker.Run(ctx, func(context.Context, anabranch.Record) error {
		stop()
		return nil
	}))

	for _, span := range recorder.Started() {
		fmt.Println(span.Name(), span.SpanContext().SpanID())
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
