package anabranch

import (
	"bytes"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "anabranch/anabranchv1"
)

const (
	batchField         = 2 // Of ProduceRequest.
	packedRecordsField = 5 // Of ProduceBatch.
)

var (
	// The fields that lead from a ConsumeResponse to its chunks.
	chunksPath = []protowire.Number{3, 4, 1}
	withCodec  = grpc.ForceCodecV2(codec{})
)

// batchRequest has its packed records outside the message, where no interceptor can keep a buffer that is reused.
type batchRequest struct {
	*pb.ProduceRequest
	packed mem.BufferSlice
}

// codec is protobuf, but copies no packed records. gRPC's own also clears a megabyte for each message above 32 KiB.
type codec struct{}

// Name is empty, which keeps the default content type.
func (codec) Name() string { return "" }

func (codec) Marshal(message any) (mem.BufferSlice, error) {
	request, _ := message.(batchRequest)
	if len(request.packed) == 0 {
		encoded, err := proto.Marshal(message.(proto.Message))
		return mem.BufferSlice{mem.SliceBuffer(encoded)}, err
	}
	size := request.packed.Len()
	fields, err := proto.Marshal(request.GetBatch())
	fields = appendFieldHead(fields, packedRecordsField, size)
	head := append(appendFieldHead(nil, batchField, len(fields)+size), fields...)
	return append(mem.BufferSlice{mem.SliceBuffer(head)}, request.packed...), err
}

func (codec) Unmarshal(data mem.BufferSlice, message any) error {
	frames := make([][]byte, len(data))
	for index, frame := range data {
		frames[index] = frame.ReadOnlyData()
	}
	// Unlike make, this does not clear the memory first.
	encoded := bytes.Join(frames, nil)
	response, isEvent := message.(*pb.ConsumeResponse)
	if !isEvent {
		return proto.Unmarshal(encoded, message.(proto.Message))
	}

	rest, chunks := extract(encoded, chunksPath)
	err := proto.Unmarshal(rest, response)
	if packed := response.GetRecords().GetPacked(); packed != nil {
		packed.Chunks = chunks
	}
	return err
}

// extract returns a message without the values at the path, and those values.
func extract(message []byte, path []protowire.Number) (rest []byte, values [][]byte) {
	for len(message) > 0 {
		number, kind, length := protowire.ConsumeField(message)
		if length < 0 {
			// The caller's decoder reports it.
			return append(rest, message...), nil
		}
		field := message[:length]
		message = message[length:]
		if number != path[0] || kind != protowire.BytesType {
			rest = append(rest, field...)
			continue
		}

		_, _, tagLength := protowire.ConsumeTag(field)
		value, _ := protowire.ConsumeBytes(field[tagLength:])
		if len(path) == 1 {
			values = append(values, value)
		} else {
			inner, found := extract(value, path[1:])
			rest = append(appendFieldHead(rest, number, len(inner)), inner...)
			values = append(values, found...)
		}
	}
	return rest, values
}

func appendFieldHead(encoded []byte, number protowire.Number, length int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(encoded, number, protowire.BytesType), uint64(length))
}
