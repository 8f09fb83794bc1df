package anabranch

import (
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "anabranch/anabranchv1"
)

// Error is a failed call or record.
type Error struct {
	Code        string // The AWS error code, the gRPC status without one, or TimedOut, Closed or DuplicateWorkerName.
	Message     string
	Status      codes.Code // Set if a whole call failed.
	MayBeStored bool       // Marks a record with an unknown outcome.
}

func (e *Error) Error() string {
	if e.MayBeStored {
		return e.Code + ": " + e.Message + " (the record's outcome is unknown)"
	}
	return e.Code + ": " + e.Message
}

// AsError describes an error of this package or of a generated stub. For nil, the code is OK.
func AsError(err error) *Error {
	if own, ok := errors.AsType[*Error](err); ok {
		return own
	}
	failure := status.Convert(err)
	for _, detail := range failure.Proto().GetDetails() {
		var cause pb.Error
		if strings.HasSuffix(detail.TypeUrl, "/anabranch.v1.Error") && proto.Unmarshal(detail.Value, &cause) == nil {
			return &Error{Code: cause.Code, Message: cause.Message, Status: failure.Code()}
		}
	}
	return &Error{Code: failure.Code().String(), Message: failure.Message(), Status: failure.Code()}
}
