// Prints each record's data: `worker STREAM GROUP NAME LEASE_SECONDS DELAY_MS [FAIL_PREFIX]`.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"anabranch"
)

func main() {
	leaseTime, leaseErr := time.ParseDuration(os.Args[4] + "s")
	delay, delayErr := time.ParseDuration(os.Args[5] + "ms")
	if err := errors.Join(leaseErr, delayErr); err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	worker := anabranch.Worker{Stream: os.Args[1], Group: os.Args[2], Name: os.Args[3], LeaseTime: leaseTime}
	err := worker.Run(ctx, func(_ context.Context, record anabranch.Record) error {
		if len(os.Args) > 6 && bytes.HasPrefix(record.Data, []byte(os.Args[6])) {
			return errors.New("the handler failed")
		}
		time.Sleep(delay)
		_, err := fmt.Printf("%s\n", record.Data)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}
