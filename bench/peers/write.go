package main

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"
)

// writer is one JetStream publisher. It uses the publish mode selected by the job's Mode.
type writer struct {
	*peer
	index int
	js    jetstream.JetStream
	quota uint64
	sent  uint64
}

// write runs the writers until each has met its quota or the duration has elapsed. The first error cancels all
// of them.
func (p *peer) write(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var writing sync.WaitGroup
	for i := range p.plan.Workers {
		w := &writer{peer: p, index: i, js: p.conns[i%p.Connections], quota: math.MaxUint64}
		if p.Records > 0 {
			w.quota = shareOf(p.Records, i, p.plan.Workers)
		}
		writing.Go(func() {
			if err := w.run(ctx); err != nil {
				cancel(err)
			}
		})
	}
	writing.Wait()
	return context.Cause(ctx)
}

// shareOf returns how many of the records the writer with the given index writes.
func shareOf(records uint64, index, writers int) uint64 {
	return (records + uint64(writers-1-index)) / uint64(writers)
}

func (w *writer) run(ctx context.Context) error {
	switch w.Mode {
	case modeSync:
		return w.sync(ctx)
	case modeAsync:
		return w.async(ctx)
	case modeAtomic:
		return w.atomic(ctx)
	case modeFast:
		return w.fast(ctx)
	}
	return fmt.Errorf("unknown publish mode %q", w.Mode)
}

// next returns the next message and its send time relative to the start of the run. ok is false when the writer
// should stop.
func (w *writer) next(ctx context.Context) (msg *nats.Msg, at time.Duration, ok bool) {
	if w.sent >= w.quota || ctx.Err() != nil {
		return nil, at, false
	}
	if w.gate != nil && w.gate.Pass(ctx) != nil {
		return nil, at, false
	}
	at = time.Since(w.started)
	if w.Records == 0 && at >= w.Duration {
		return nil, at, false
	}
	w.sent++
	id := w.ledger.Sending(w.index)
	if w.gate != nil {
		w.recordSendTime(id, at)
	}
	return &nats.Msg{Subject: subject, Data: dataOf(w.content, id, w.Payload)}, at, true
}

func (w *writer) acked(at time.Duration) { w.times.Add(w.index, time.Since(w.started)-at) }

// sync publishes one message at a time and waits for each acknowledgement.
func (w *writer) sync(ctx context.Context) error {
	for {
		msg, at, ok := w.next(ctx)
		if !ok {
			return nil
		}
		if _, err := w.js.PublishMsg(ctx, msg); err != nil {
			return err
		}
		w.acked(at)
	}
}

// pendingAck is a message awaiting its acknowledgement.
type pendingAck struct {
	future jetstream.PubAckFuture
	at     time.Duration
}

// async publishes with a window of messages in flight.
func (w *writer) async(ctx context.Context) error {
	window := make(chan pendingAck, w.InFlight)
	done := make(chan error, 1)
	go func() { done <- w.collect(window) }()
	err := w.fill(ctx, window)
	close(window)
	if e := <-done; err == nil {
		err = e
	}
	return err
}

// fill publishes messages and adds them to window, blocking while it is full.
func (w *writer) fill(ctx context.Context, window chan<- pendingAck) error {
	for {
		msg, at, ok := w.next(ctx)
		if !ok {
			return nil
		}
		future, err := w.js.PublishMsgAsync(msg)
		if err != nil {
			return err
		}
		window <- pendingAck{future, at}
	}
}

// collect waits for the acknowledgements in order.
func (w *writer) collect(window <-chan pendingAck) (err error) {
	for f := range window {
		select {
		case <-f.future.Ok():
			w.acked(f.at)
		case e := <-f.future.Err():
			if err == nil {
				err = e
			}
		}
	}
	return err
}

// atomicSize is the number of messages in an atomic batch, which is the server's maximum.
const atomicSize = 1000

// atomic publishes atomic batches sequentially.
func (w *writer) atomic(ctx context.Context) error {
	for {
		var batch []*nats.Msg
		var sentAt []time.Duration
		for len(batch) < atomicSize {
			msg, at, ok := w.next(ctx)
			if !ok {
				break
			}
			msg.Header = nats.Header{} // the library writes the batch headers here
			batch, sentAt = append(batch, msg), append(sentAt, at)
		}
		if len(batch) == 0 {
			return nil
		}
		_, err := jetstreamext.PublishMsgBatch(ctx, w.js, batch, jetstreamext.BatchFlowControl{AckTimeout: serverTimeout})
		if err != nil {
			return err
		}
		for _, at := range sentAt {
			w.acked(at)
		}
	}
}

// Flow control for fast batches: fastFlow is the number of messages per acknowledgement, and fastOutstanding is
// the maximum number of outstanding acknowledgements.
const (
	fastFlow        = 1000
	fastOutstanding = 2
)

// fast publishes all messages as one fast batch, which the server acknowledges incrementally.
func (w *writer) fast(ctx context.Context) error {
	pub, err := jetstreamext.NewFastPublisher(w.js,
		jetstreamext.FastPublishFlowControl{Flow: fastFlow, MaxOutstandingAcks: fastOutstanding, AckTimeout: serverTimeout})
	if err != nil {
		return err
	}
	var sentAt []time.Duration // send times of unacknowledged messages, starting at sequence first
	first := uint64(1)
	ackThrough := func(through uint64) {
		for ; first <= through && len(sentAt) > 0; first++ {
			w.acked(sentAt[0])
			sentAt = sentAt[1:]
		}
	}
	for {
		msg, at, ok := w.next(ctx)
		if !ok {
			break
		}
		sentAt = append(sentAt, at)
		ack, err := pub.AddMsg(msg)
		if err != nil {
			return err
		}
		ackThrough(ack.AckSequence)
	}
	if w.sent == 0 {
		return nil
	}
	end, err := pub.Close(ctx)
	if err != nil {
		return err
	}
	if end.BatchSize < w.sent {
		return fmt.Errorf("sent a fast batch of %d messages, but the server confirmed %d", w.sent, end.BatchSize)
	}
	ackThrough(w.sent)
	return nil
}
