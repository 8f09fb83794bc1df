// A worker of a consumer group: `go run ./consumer ADDRESS,... STREAM GROUP WORKER`. See docs/guides/libraries.md.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"anabranch"
	"grpcdemo/connection"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 5 {
		log.Fatal("usage: consumer ADDRESS,... STREAM GROUP WORKER")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// A second signal ends a worker whose output is blocked.
	context.AfterFunc(ctx, stop)

	client := connection.Client(os.Args[1])
	worker := anabranch.Worker{Client: client, Stream: os.Args[2], Group: os.Args[3], Name: os.Args[4]}
	err := worker.Run(ctx, func(_ context.Context, record anabranch.Record) error {
		_, err := fmt.Printf("%s %s\n", record.PartitionKey, record.Data)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}
