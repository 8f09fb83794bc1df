// The Go client of test_grpc_keepalive.py.
package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"
)

func main() {
	encoded, err := hex.DecodeString(os.Args[3])
	check(err)
	request := &emptypb.Empty{}
	request.ProtoReflect().SetUnknown(encoded)
	count, err := strconv.Atoi(os.Args[4])
	check(err)

	pings := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second})
	conn, err := grpc.NewClient(os.Args[1], pings, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(err)
	ctx := metadata.AppendToOutgoingContext(context.Background(), os.Args[5:]...)
	call, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, os.Args[2])
	check(err)
	check(call.SendMsg(request))
	for range count {
		check(call.RecvMsg(&emptypb.Empty{}))
	}
	fmt.Println("open")
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
