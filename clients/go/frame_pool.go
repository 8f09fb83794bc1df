package anabranch

import (
	"sync"

	"google.golang.org/grpc/mem"
)

// The largest HTTP/2 frame that gRPC accepts.
const frameBytes = 16 << 10

var spareFrames = sync.Pool{New: func() any { return new(make([]byte, frameBytes)) }}

// framePool is gRPC's pool of buffers, but does not clear those of whole frames, which a read overwrites anyway.
type framePool struct{}

func (framePool) Get(length int) *[]byte {
	if length <= frameBytes/4 || length > frameBytes {
		return mem.DefaultBufferPool().Get(length)
	}
	buffer := spareFrames.Get().(*[]byte)
	*buffer = (*buffer)[:length]
	return buffer
}

func (framePool) Put(buffer *[]byte) {
	if cap(*buffer) == frameBytes {
		spareFrames.Put(buffer)
	} else {
		mem.DefaultBufferPool().Put(buffer)
	}
}
