// A worker of a consumer group: `go run ./consumer ADDRESS,... STREAM GROUP WORKER`. See docs/guides/grpc.md.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "grpcdemo/anabranchv1"
	"grpcdemo/connection"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 5 {
		log.Fatal("usage: consumer ADDRESS,... STREAM GROUP WORKER")
	}
	addresses := strings.Split(os.Args[1], ",")
	stream := &pb.StreamRef{By: &pb.StreamRef_Name{Name: os.Args[2]}}
	request := &pb.ConsumeRequest{Group: &pb.GroupRef{Stream: stream, Name: os.Args[3]}, WorkerName: os.Args[4]}
	for attempt := 0; ; attempt++ {
		address := addresses[attempt%len(addresses)]
		err := consume(context.Background(), address, request)
		switch status.Code(err) {
		case codes.Aborted, codes.Unavailable, codes.Internal, codes.DeadlineExceeded:
			log.Printf("joining again: %s: %s", address, connection.Describe(err))
			time.Sleep(time.Second)
		default:
			log.Fatal(connection.Describe(err))
		}
	}
}

// consume handles the events of one membership until a call fails.
func consume(ctx context.Context, address string, request *pb.ConsumeRequest) error {
	conn, err := connection.Open(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	w := worker{groups: pb.NewConsumerGroupsClient(conn), released: map[uint64]bool{}}
	events, err := w.groups.Consume(ctx, request)
	if err != nil {
		return err
	}
	for {
		response, err := events.Recv()
		if err != nil {
			return err
		}
		if err := w.handle(ctx, response); err != nil {
			return err
		}
	}
}

type worker struct {
	groups pb.ConsumerGroupsClient
	// The epochs of the leases that were given up. Their events can still be in flight.
	released map[uint64]bool
}

func (w *worker) handle(ctx context.Context, response *pb.ConsumeResponse) error {
	switch event := response.Event.(type) {
	case *pb.ConsumeResponse_Heartbeat_:
		_, err := w.groups.Renew(ctx, &pb.RenewRequest{Worker: event.Heartbeat.Worker})
		return err
	case *pb.ConsumeResponse_Records_:
		return w.process(ctx, event.Records.Lease, event.Records.Records)
	case *pb.ConsumeResponse_Revoked:
		return w.release(ctx, event.Revoked, pb.Release_RELEASE_HAND_OVER)
	case *pb.ConsumeResponse_ShardEnded:
		return w.release(ctx, event.ShardEnded, pb.Release_RELEASE_FINISH)
	case *pb.ConsumeResponse_Unreadable_:
		log.Print(event.Unreadable.Error.Message)
	}
	return nil
}

func (w *worker) process(ctx context.Context, lease *pb.Lease, records []*pb.Record) error {
	if w.released[lease.Epoch] {
		return nil
	}
	for _, record := range records {
		if _, err := fmt.Printf("%s %s\n", record.PartitionKey, record.Data); err != nil {
			return err
		}
	}
	last := &pb.RecordPosition{SequenceNumber: records[len(records)-1].SequenceNumber}
	response, err := w.groups.Checkpoint(ctx, &pb.CheckpointRequest{Lease: lease, Position: last})
	if err != nil || !response.Revoked {
		return err
	}
	return w.release(ctx, lease, pb.Release_RELEASE_HAND_OVER)
}

func (w *worker) release(ctx context.Context, lease *pb.Lease, how pb.Release) error {
	if w.released[lease.Epoch] {
		return nil
	}
	w.released[lease.Epoch] = true
	_, err := w.groups.Checkpoint(ctx, &pb.CheckpointRequest{Lease: lease, Release: how})
	return err
}
