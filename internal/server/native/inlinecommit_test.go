package native

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
)

// writeMuch sends enough writes that the connection starts committing inline.
func writeMuch(p *peer, b *fakeBroker) {
	produce := b.produce
	b.produce = nil
	for id := uint64(1000); id < 1000+inlineAfter; id++ {
		p.produce(id, "batch")
		p.expect(wire.TypeProduceResponse, id, nil)
	}
	b.produce = produce
}

// hangingDisk returns a broker whose inline commits block until release is closed.
func hangingDisk() (b *fakeBroker, release chan struct{}) {
	release = make(chan struct{})
	var done func(leader.Result, error)
	return &fakeBroker{
		produce: func(_ topics.ProduceRequest, d func(leader.Result, error)) { done = d },
		lead: func(f func()) {
			f()
			<-release
			done(leader.Result{AppendTime: 42}, nil)
		},
	}, release
}

func TestReaderIsReplacedWhileDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, release := hangingDisk()
		p := serve(t, b, Config{}).connect()
		for id := uint64(2); id < 10; id += 2 {
			writeMuch(p, b)
			p.produce(id, "batch")
			began := time.Now()
			p.send(wire.TypePingRequest, id+1, &quirev1.PingRequest{})
			p.expect(wire.TypePingResponse, id+1, nil)
			if took := time.Since(began); took > 2*takeoverInterval {
				t.Errorf("the answer to a ping took %v", took)
			}
			release <- struct{}{}
			p.expect(wire.TypeProduceResponse, id, nil)
		}
	})
}

func TestInlineCommitRequiresWriteOnlyClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		led := 0
		b := &fakeBroker{lead: func(f func()) { led++; f() }}
		p := serve(t, b, Config{}).connect()
		writeMuch(p, b)
		for id := uint64(2); id < 20; id += 2 {
			p.produce(id, "batch")
			p.expect(wire.TypeProduceResponse, id, nil)
		}
		p.send(wire.TypePingRequest, 21, &quirev1.PingRequest{})
		p.expect(wire.TypePingResponse, 21, nil)
		p.produce(22, "batch")
		p.expect(wire.TypeProduceResponse, 22, nil)
		if led != 9 {
			t.Errorf("the reader has led %d times, and not 9", led)
		}
	})
}

func TestConnectionClosesWhileDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, release := hangingDisk()
		s := serve(t, b, Config{})
		p := s.connect()
		writeMuch(p, b)
		p.produce(2, "batch")
		began := time.Now()
		_ = s.srv.Close()
		if took := time.Since(began); took > 2*takeoverInterval {
			t.Errorf("closing took %v", took)
		}
		release <- struct{}{}
	})
}
