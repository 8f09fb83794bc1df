// Puts each input line under its first word, and then prints the results: `producer STREAM`.
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"anabranch"
)

func main() {
	ctx := context.Background()
	producer, err := anabranch.NewProducer(os.Args[1], anabranch.ProducerOptions{})
	if err != nil {
		log.Fatal(err)
	}
	var results []*anabranch.Result
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 11<<20)
	for err == nil && lines.Scan() {
		key, _, _ := bytes.Cut(lines.Bytes(), []byte(" "))
		var result *anabranch.Result
		if result, err = producer.Put(ctx, string(key), lines.Bytes()); err == nil {
			results = append(results, result)
		}
	}
	err = errors.Join(err, lines.Err(), producer.Close(ctx))

	for _, result := range results {
		if stored, err := result.Wait(ctx); err != nil {
			fmt.Println("failed", err)
		} else {
			fmt.Println("stored", stored.ShardID, stored.SequenceNumber)
		}
	}
	if err != nil {
		log.Fatal(err)
	}
}
