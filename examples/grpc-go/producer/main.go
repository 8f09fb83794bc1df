// Stores each input line `KEY DATA` once: `go run ./producer ADDRESS,... STREAM`. See docs/guides/grpc.md.
package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "grpcdemo/anabranchv1"
	"grpcdemo/connection"
)

const (
	batchRecordsMax = 500
	batchBytes      = 1 << 20
	lineBytesMax    = 11 << 20
	// A record that is resent after the deduplication window would be stored again.
	retryTime = 90 * time.Second
)

var (
	retriedStatuses = []codes.Code{codes.Unavailable, codes.Internal, codes.DeadlineExceeded, codes.ResourceExhausted}
	retriedCodes    = []string{
		"BlockedByEarlierFailure",
		"InternalFailure",
		"KMSThrottlingException",
		"ProvisionedThroughputExceededException",
		"ServiceUnavailable",
	}
	errTemporary = errors.New("temporary failure")
)

type node struct {
	address string
	records pb.RecordsClient
}

type producer struct {
	nodes   []node
	current int
	open    *pb.ProduceOpen
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: producer ADDRESS,... STREAM")
	}
	stream := &pb.StreamRef{By: &pb.StreamRef_Name{Name: os.Args[2]}}
	p := producer{open: &pb.ProduceOpen{Stream: stream, WriterId: []byte(rand.Text()), UniqueNumbers: true}}
	for address := range strings.SplitSeq(os.Args[1], ",") {
		conn, err := connection.Open(address)
		if err != nil {
			log.Fatal(err)
		}
		p.nodes = append(p.nodes, node{address, pb.NewRecordsClient(conn)})
	}
	input := make(chan *pb.ProduceRecord, batchRecordsMax)
	go read(input)
	count := 0
	for first := range input {
		// Take the lines that have arrived, without waiting for a full batch.
		batch := []*pb.ProduceRecord{first}
		size := len(first.Entry.Data)
		for len(input) > 0 && len(batch) < batchRecordsMax && size < batchBytes {
			record := <-input
			batch = append(batch, record)
			size += len(record.Entry.Data)
		}
		if err := p.store(batch); err != nil {
			log.Fatal(connection.Describe(err))
		}
		count += len(batch)
	}
	fmt.Println("records stored:", count)
}

func read(records chan<- *pb.ProduceRecord) {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, lineBytesMax)
	for number := uint64(1); lines.Scan(); number++ {
		key, data, _ := strings.Cut(lines.Text(), " ")
		records <- &pb.ProduceRecord{Number: number, Entry: &pb.PutEntry{PartitionKey: key, Data: []byte(data)}}
	}
	if err := lines.Err(); err != nil {
		log.Fatal("read the input: ", err)
	}
	close(records)
}

// store resends the records until all are stored, one fails permanently, or the retry time has passed.
func (p *producer) store(pending []*pb.ProduceRecord) error {
	deadline := time.Now().Add(retryTime)
	for {
		stored := map[uint64]bool{}
		err := p.attempt(pending, stored)
		pending = slices.DeleteFunc(pending, func(record *pb.ProduceRecord) bool { return stored[record.Number] })
		if len(pending) == 0 {
			return nil
		}
		err = cmp.Or(err, io.ErrUnexpectedEOF)
		if !errors.Is(err, errTemporary) && !slices.Contains(retriedStatuses, status.Code(err)) {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("line %d is not acknowledged after %v: %v", pending[0].Number, retryTime, err)
		}
		log.Printf("sending again: %s: %s", p.nodes[p.current].address, connection.Describe(err))
		time.Sleep(time.Second)
		p.current = (p.current + 1) % len(p.nodes)
	}
}

// attempt adds the numbers of the stored records to stored, and returns why the others failed.
func (p *producer) attempt(records []*pb.ProduceRecord, stored map[uint64]bool) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	// A new call has credits for one batch, and no blocked keys.
	call, err := p.nodes[p.current].records.Produce(ctx)
	if err != nil {
		return err
	}
	batch := &pb.ProduceBatch{Batch: 1, Records: records, SettledBelow: records[0].Number}
	err = cmp.Or(
		call.Send(&pb.ProduceRequest{Step: &pb.ProduceRequest_Open{Open: p.open}}),
		call.Send(&pb.ProduceRequest{Step: &pb.ProduceRequest_Batch{Batch: batch}}),
		call.CloseSend(),
	)
	// After io.EOF from Send, Recv returns the call's status.
	if err != nil && err != io.EOF {
		return err
	}
	var cause error
	for {
		response, err := call.Recv()
		if err == io.EOF {
			return cause
		}
		if err != nil {
			return err
		}
		if response.StreamUid != 0 {
			p.open.StreamUid = response.StreamUid
		}
		for _, record := range response.Stored {
			stored[record.Number] = true
		}
		for _, failed := range response.Failed {
			err := fmt.Errorf("line %d: %s: %s", failed.Number, failed.Error.Code, failed.Error.Message)
			if !slices.Contains(retriedCodes, failed.Error.Code) {
				return fmt.Errorf("%w (later lines of its batch may be stored)", err)
			}
			cause = cmp.Or(cause, fmt.Errorf("%w: %w", errTemporary, err))
		}
	}
}
