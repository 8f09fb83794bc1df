package anabranch

import (
	"slices"
	"sync"
	"time"

	pb "anabranch/anabranchv1"
)

// position is that of a record, or of a part. It is a value, because each call of the handler has one.
type position struct {
	sequenceNumber    string
	subSequenceNumber *uint64
}

func (p position) message() *pb.RecordPosition {
	if p.sequenceNumber == "" {
		return nil
	}
	return &pb.RecordPosition{SequenceNumber: p.sequenceNumber, SubSequenceNumber: p.subSequenceNumber}
}

// heldPosition becomes processed once the puts of its call, and of all earlier ones, are stored.
type heldPosition struct {
	call *handlerCall
	end  position
}

type lease struct {
	*pb.ConsumeResponse_Granted
	saving sync.Mutex // The server rejects a checkpoint that a later one has overtaken.

	// The keeper's mutex guards the rest.
	confirmedAt                      time.Time // The grant confirms nothing, because it may have waited in a buffer.
	processed, saved                 position
	held                             []heldPosition
	release                          pb.Release
	isInHandler, isOverrun, hasEnded bool
}

// isReleasing is true until the release is sent, which waits for the held positions.
func (l *lease) isReleasing() bool {
	return !l.isInHandler && l.release != pb.Release_RELEASE_UNSPECIFIED
}

// process takes the end of a call, and its puts if it has any.
func (l *lease) process(end position, call *handlerCall) {
	switch {
	case call != nil:
		l.held = append(l.held, heldPosition{call, end})
	case len(l.held) > 0:
		l.held[len(l.held)-1].end = end
	default:
		l.processed = end
	}
}

// advance also forgets the finished calls behind an unfinished one, so the producers' buffers bound their number.
func (l *lease) advance() {
	all := l.held
	l.held = nil
	for _, held := range all {
		if isStored, _ := held.call.state(); isStored {
			held.call = nil
		}
		l.process(held.end, held.call)
	}
}

// awaitedProducers have the puts that hold the checkpoint. There are none if it can advance no further.
func (l *lease) awaitedProducers() (producers []*Producer) {
	l.advance()
	for index, held := range l.held {
		if _, hasFailed := held.call.state(); l.hasEnded || (index == 0 && hasFailed) {
			return nil
		}
		for _, p := range held.call.producers {
			if !slices.Contains(producers, p) {
				producers = append(producers, p)
			}
		}
	}
	return producers
}
