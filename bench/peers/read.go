package main

import (
	"context"
	"fmt"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/quirelog/quire/internal/cli/bench"
)

// pullSize is the number of messages that a consumer requests at a time.
const pullSize = 10_000

// verify reads the whole stream and compares it with the messages written.
func (p *peer) verify(ctx context.Context) error {
	info, err := p.stream.Info(ctx)
	if err != nil {
		return err
	}
	consumer, err := p.stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(pullSize))
	if err != nil {
		return err
	}
	defer messages.Stop()
	v := bench.NewVerifier(p.content, p.ledger)
	v.Topic(0)
	for range info.State.Msgs {
		msg, err := messages.Next()
		if err != nil {
			return err
		}
		if err := check(v, msg.Data()); err != nil {
			return err
		}
	}
	return v.Complete()
}

// check decodes a message body and passes it to the verifier.
func check(v *bench.Verifier, data []byte) error {
	rec, err := recordOf(data)
	if err != nil {
		return err
	}
	return v.Check(rec.Key, rec.Value)
}

// sendTimes is a ring buffer of the send times of in-flight messages, indexed by message number.
type sendTimes []atomic.Int64

func newSendTimes(n uint64) sendTimes { return make(sendTimes, 1<<bits.Len64(n)) }

func (s sendTimes) at(n uint64) *atomic.Int64 { return &s[n&uint64(len(s)-1)] }

// recordSendTime records the send time of a fan-out message.
func (p *peer) recordSendTime(id bench.ID, at time.Duration) { p.sentAt.at(id.N).Store(int64(at)) }

// fanout publishes while subscribers consume, and returns the total number of deliveries.
func (p *peer) fanout(ctx context.Context) (operations uint64, elapsed time.Duration, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	p.gate, p.sentAt = bench.NewGate(p.Ahead, p.Subscribers), newSendTimes(p.Ahead)
	p.deliveries = bench.NewLatencies()
	subscribers := make([]*subscriber, p.Subscribers)
	for i := range subscribers {
		if subscribers[i], err = p.subscribe(ctx, i, cancel); err != nil {
			return 0, 0, err
		}
		defer subscribers[i].consuming.Stop()
	}
	p.started = time.Now()
	if err := p.write(ctx); err != nil {
		return 0, 0, err
	}
	p.target.Store(p.ledger.Acked())
	for _, f := range subscribers {
		if err := f.await(ctx); err != nil {
			return 0, 0, err
		}
	}
	elapsed = time.Since(p.started)
	p.times = p.deliveries
	for _, f := range subscribers {
		if err := f.v.Complete(); err != nil {
			return 0, 0, err
		}
	}
	return p.gate.Total(), elapsed, nil
}

// subscriber is one subscriber in a fan-out run.
type subscriber struct {
	*peer
	index     int
	v         *bench.Verifier
	consuming jetstream.ConsumeContext
	cancel    context.CancelCauseFunc
	done      chan struct{}
}

// subscribe starts a subscriber on a new connection.
func (p *peer) subscribe(ctx context.Context, i int, cancel context.CancelCauseFunc) (*subscriber, error) {
	if err := p.dial(); err != nil {
		return nil, err
	}
	stream, err := p.conns[len(p.conns)-1].Stream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	consumer, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return nil, err
	}
	f := &subscriber{
		peer: p, index: i, v: bench.NewVerifier(p.content, p.ledger), cancel: cancel, done: make(chan struct{}, 1),
	}
	f.v.Topic(0)
	f.consuming, err = consumer.Consume(f.receive, jetstream.PullMaxMessages(pullSize))
	return f, err
}

// sampleInterval is the latency sampling interval: one in this many deliveries is timed, as in `quire bench`.
const sampleInterval = 8

// receive verifies and counts a delivered message.
func (f *subscriber) receive(msg jetstream.Msg) {
	if err := check(f.v, msg.Data()); err != nil {
		f.cancel(err)
		return
	}
	n := f.gate.Read(f.index)
	if n%sampleInterval == 0 {
		f.deliveries.Add(f.index, time.Since(f.started)-time.Duration(f.sentAt.at(n).Load()))
	}
	if n = f.gate.Took(f.index); n >= f.target.Load() && f.target.Load() > 0 {
		select {
		case f.done <- struct{}{}:
		default:
		}
	}
}

// await waits until the subscriber has received every message.
func (f *subscriber) await(ctx context.Context) error {
	if f.gate.Read(f.index) >= f.target.Load() {
		return nil
	}
	timeout := time.NewTimer(serverTimeout)
	defer timeout.Stop()
	select {
	case <-f.done:
		return nil
	case <-timeout.C:
		return fmt.Errorf("subscriber %d received only %d of %d messages", f.index, f.gate.Read(f.index), f.target.Load())
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
