// Two requests share a producer: `shared_producer STREAM`. See shared_producer.py.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"anabranch"
)

func main() {
	producer, err := anabranch.NewProducer(os.Args[1], anabranch.ProducerOptions{})
	check(err)
	first, endFirst := context.WithCancel(context.Background())
	defer endFirst()
	second, endSecond := context.WithCancel(context.Background())
	defer endSecond()

	_, err = producer.Put(first, "", []byte("invalid"))
	check(err)
	_, err = producer.Put(second, "key", []byte("valid"))
	check(err)
	_ = producer.Flush(second)
	if producer.Flush(first) != nil {
		fmt.Println("failed")
	} else {
		fmt.Println("flushed")
	}
	check(producer.Close(context.Background()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
