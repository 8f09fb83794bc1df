// Puts each input line under its first word: `producer STREAM [RETRY_SECONDS]`. See producer_program.py.
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"anabranch"
)

var ctx = context.Background()

func main() {
	var options anabranch.ProducerOptions
	var err error
	run := putAll
	if len(os.Args) > 2 {
		run = serve
	}
	if len(os.Args) > 2 && os.Args[2] != "default" {
		options.RetryTimeout, err = time.ParseDuration(os.Args[2] + "s")
		check(err)
	}
	producer, err := anabranch.NewProducer(os.Args[1], options)
	check(err)
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 11<<20)
	check(run(producer, lines))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func put(producer *anabranch.Producer, line []byte) (*anabranch.Result, error) {
	key, _, _ := bytes.Cut(line, []byte(" "))
	return producer.Put(ctx, string(key), line)
}

func putAll(producer *anabranch.Producer, lines *bufio.Scanner) (err error) {
	var results []*anabranch.Result
	for err == nil && lines.Scan() {
		var result *anabranch.Result
		if result, err = put(producer, lines.Bytes()); err == nil {
			results = append(results, result)
		}
	}
	// A signal has cancelled the context of a service by now.
	ended, end := context.WithCancel(ctx)
	end()
	err = errors.Join(err, lines.Err(), producer.Close(ended))

	for _, result := range results {
		if stored, err := result.Wait(ctx); err != nil {
			fmt.Println("failed", err)
		} else {
			fmt.Println("stored", stored.ShardID, stored.SequenceNumber)
		}
	}
	return err
}

func serve(producer *anabranch.Producer, lines *bufio.Scanner) error {
	for lines.Scan() {
		if _, err := put(producer, lines.Bytes()); err != nil {
			fmt.Println("failed", err)
			continue
		}
		go func() {
			if err := producer.Flush(ctx); err != nil {
				fmt.Println("failed", err)
			} else {
				fmt.Println("flushed")
			}
		}()
	}
	return lines.Err()
}
