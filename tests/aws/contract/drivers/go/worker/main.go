// Prints each record's data: `worker STREAM GROUP NAME [SETTING=VALUE]...`.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"anabranch"
)

func main() {
	settings := map[string]string{}
	for _, setting := range os.Args[4:] {
		key, value, _ := strings.Cut(setting, "=")
		settings[key] = value
	}
	number := func(key string) time.Duration {
		value, _ := strconv.Atoi(settings[key])
		return time.Duration(value)
	}
	worker := anabranch.Worker{
		Stream:      os.Args[1],
		Group:       os.Args[2],
		Name:        os.Args[3],
		LeaseTime:   number("lease_seconds") * time.Second,
		MaxCallTime: number("max_call_seconds") * time.Second,
		MaxRecords:  int(number("max_records")),
		MaxWait:     number("wait_seconds") * time.Second,
	}

	copier := newCopier(settings)
	handle := func(ctx context.Context, record anabranch.Record) error {
		if string(record.Data) == settings["fails_at"] {
			return errors.New("the handler failed")
		}
		if copier != nil {
			if err := copier.copy(ctx, record); err != nil {
				return err
			}
		}
		time.Sleep(number("delay_ms") * time.Millisecond)
		_, err := fmt.Printf("%s\n", record.Data)
		return err
	}
	handleBatch := func(ctx context.Context, records []anabranch.Record) error {
		fmt.Fprintf(os.Stderr, "call of %d\n", len(records))
		time.Sleep(number("call_ms") * time.Millisecond)
		for _, record := range records {
			if err := handle(ctx, record); err != nil {
				return err
			}
		}
		return nil
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var err error
	if settings["call_ms"] == "" {
		err = worker.Run(ctx, handle)
	} else {
		err = worker.RunBatches(ctx, handleBatch)
	}
	if err != nil {
		log.Fatal(err)
	}
}
