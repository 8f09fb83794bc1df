package anabranch

import (
	"fmt"
	"testing"
)

func TestAnUnfinishedCallHoldsThePositionAndKeepsNoMemoryOfTheFinishedOnesBehindIt(t *testing.T) {
	var l lease
	var puts handlerPuts
	puts.isDelivering.Store(true)
	var calls []*handlerCall
	for number := range 100 {
		puts.note(nil)
		calls = append(calls, puts.endCall("shard", "", ""))
		l.process(position{sequenceNumber: fmt.Sprint(number)}, calls[number])
	}
	for number, call := range calls {
		if number != 10 {
			call.settle(&Result{}, nil)
		}
	}
	l.advance()
	equal(t, l.processed.sequenceNumber, "9")
	equal(t, len(l.held), 1)

	calls[10].settle(&Result{}, nil)
	l.advance()
	equal(t, l.processed.sequenceNumber, "99")
	equal(t, len(l.held), 0)
}
