// Stores each input line `KEY DATA` once: `go run ./producer ADDRESS,... STREAM`. See docs/guides/libraries.md.
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"google.golang.org/grpc/codes"

	"anabranch"
	"grpcdemo/connection"
)

const lineBytesMax = 11 << 20

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: producer ADDRESS,... STREAM")
	}
	client := connection.Client(os.Args[1])
	producer, err := anabranch.NewProducer(os.Args[2], anabranch.ProducerOptions{Client: client})
	if err != nil {
		log.Fatal(err)
	}

	// The input has a goroutine, so that a failure is reported while it is idle.
	ctx := context.Background()
	results := make(chan *anabranch.Result, 5000)
	go func() {
		err = cmp.Or(putLines(ctx, producer, results), producer.Close(ctx))
		close(results)
	}()
	count := 0
	for result := range results {
		count++
		_, err := result.Wait(ctx)
		check(count, err)
	}
	check(count+1, err)
	fmt.Println("records stored:", count)
}

func putLines(ctx context.Context, producer *anabranch.Producer, results chan<- *anabranch.Result) error {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, lineBytesMax)
	for lines.Scan() {
		key, data, _ := bytes.Cut(lines.Bytes(), []byte(" "))
		result, err := producer.Put(ctx, string(key), data)
		if err != nil {
			return err
		}
		results <- result
	}
	return lines.Err()
}

func check(line int, err error) {
	if failure, ok := errors.AsType[*anabranch.Error](err); ok && failure.Status != codes.OK {
		log.Fatal(err)
	} else if err != nil {
		log.Fatalf("line %d: %v (later lines may be stored)", line, err)
	}
}
