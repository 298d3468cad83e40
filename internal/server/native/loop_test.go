package native

import (
	"testing"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/replication/leader"
)

// In a cluster, a write completes after the event loop's commit, when a replica acknowledges it. Its response must be
// sent although the client sends nothing more, both while the connection is in the loop and after it has left.
func TestLateWriteCompletionIsFlushed(t *testing.T) {
	pending := make(chan func(leader.Result, error), 2)
	_, addr := serveTCP(t, &fakeBroker{produce: func(_ topics.ProduceRequest, done func(leader.Result, error)) { pending <- done }}, Config{})
	p := dialTCP(t, addr)
	p.hello()
	// This write stays in flight, so that the others never take the shortcut for a lone write.
	p.produce(1, "batch")
	first := <-pending
	for id := uint64(2); id < 4*eventloop.LongStreak; id++ {
		p.produce(id, "batch")
		done := <-pending
		if id == 2*eventloop.LongStreak {
			p.send(wire.TypePingRequest, 1000, &quirev1.PingRequest{}) // takes the connection out of the loop
			p.expect(wire.TypePingResponse, 1000, nil)
		}
		done(leader.Result{}, nil)
		p.expect(wire.TypeProduceResponse, id, &quirev1.ProduceResponse{})
	}
	first(leader.Result{}, nil)
	p.expect(wire.TypeProduceResponse, 1, &quirev1.ProduceResponse{})
}
