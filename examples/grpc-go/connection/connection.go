// Package connection connects to a node with keepalive, TLS and credentials.
package connection

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	pb "grpcdemo/anabranchv1"
)

// Open uses TLS and the credentials in the environment if the address starts with https://.
func Open(address string) (*grpc.ClientConn, error) {
	options := []grpc.DialOption{
		// Without keepalive, a call to a frozen node never ends.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		// A record can have 10 MiB, which is more than gRPC's default limit.
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16 << 20)),
	}
	target, isTLS := strings.CutPrefix(address, "https://")
	if !isTLS {
		options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
		return grpc.NewClient(strings.TrimPrefix(address, "http://"), options...)
	}
	trust := credentials.NewTLS(nil)
	if bundle := os.Getenv("AWS_CA_BUNDLE"); bundle != "" {
		var err error
		if trust, err = credentials.NewClientTLSFromFile(bundle, ""); err != nil {
			return nil, fmt.Errorf("read AWS_CA_BUNDLE: %w", err)
		}
	}
	options = append(options, grpc.WithTransportCredentials(trust), grpc.WithPerRPCCredentials(basic{}))
	return grpc.NewClient(target, options...)
}

type basic struct{}

func (basic) RequireTransportSecurity() bool { return true }

func (basic) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	keys := os.Getenv("AWS_ACCESS_KEY_ID") + ":" + os.Getenv("AWS_SECRET_ACCESS_KEY")
	metadata := map[string]string{"authorization": "Basic " + base64.StdEncoding.EncodeToString([]byte(keys))}
	if token := os.Getenv("AWS_SESSION_TOKEN"); token != "" {
		metadata["x-amz-security-token"] = token
	}
	return metadata, nil
}

// Describe starts with the AWS error code, such as ExpiredTokenException, if the call's error has one.
func Describe(err error) string {
	for _, detail := range status.Convert(err).Details() {
		if cause, ok := detail.(*pb.Error); ok {
			return cause.Code + ": " + cause.Message
		}
	}
	return err.Error()
}
