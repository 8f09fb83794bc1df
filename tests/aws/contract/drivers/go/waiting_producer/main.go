// Puts one input line at a time, and waits for its result: `waiting_producer STREAM`. See driver_programs.py.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"anabranch"
)

func main() {
	ctx := context.Background()
	producer := must(anabranch.NewProducer(os.Args[1], anabranch.ProducerOptions{Linger: time.Hour}))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		stored := must(must(producer.Put(ctx, "key", lines.Bytes())).Wait(ctx))
		fmt.Println(stored.SequenceNumber)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
