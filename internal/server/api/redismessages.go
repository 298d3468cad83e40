package api

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

// Publish appends a pub/sub message to the tenant's message topic, with its channel as the key. The command
// must already have passed Redis.Admit. Publish does not block. The done callback is called exactly once, from
// any goroutine, and must return quickly.
func (r *Redis) Publish(channel, message []byte, done func(AppendResult, error)) {
	b, err := []byte(nil), r.require(MayWrite, r.Topics.Messages)
	if err == nil {
		b, err = singleRecordBatch(&record.Record{Key: channel, Value: message, Time: time.Now()}, nil)
	}
	if err != nil {
		done(AppendResult{}, err)
		return
	}
	r.s.chargeExcess(len(b), len(channel)+len(message))
	r.s.backend.Writer.Produce(topics.ProduceRequest{Topic: r.Topics.Messages, Batch: b}, done)
}

// subscribeTimeout limits how long Subscribe looks for the end of the topic.
const subscribeTimeout = 10 * time.Second

// Subscribe starts a goroutine that calls deliver with each message that the tenant publishes from now on,
// until ctx is done. If the topic is deleted and created again, it continues with the new one. It calls stalled
// whenever this broker is degraded and cannot receive messages.
//
// One subscription can serve all of the tenant's clients and outlive this session. The server must check each
// client's access by calling Admit with RedisRead, and call Delivered to charge the client for the messages
// that it is sent.
func (r *Redis) Subscribe(ctx context.Context, deliver func(channel, message []byte), stalled func()) error {
	topic, backend := r.Topics.Messages, r.s.backend
	if err := r.require(MayRead, topic); err != nil {
		return err
	}
	starting, cancel := context.WithTimeout(ctx, subscribeTimeout)
	defer cancel()
	end, err := backend.Reader.Fetch(starting, FetchRequest{Topic: topic, Start: Start{Kind: StartEnd}})
	if err != nil {
		return err
	}
	since := backend.State.Now()
	restart := func() Start { return Start{Kind: StartTime, Time: since} }
	go logreader.Tail(ctx, backend.Reader.Fetch, topic, Start{Kind: StartCursor, Cursor: end.Cursor}, restart, func(d *Delivery, _ bool) {
		if len(d.Slices) > 0 {
			since = backend.State.Now()
		}
		var records batch.Reader
		// Ignore the error: the broker has already reported any corrupt data while reading it.
		_ = d.Each(&records, func(v *batch.View, _ int) error {
			deliver(v.Key, v.Value)
			return ctx.Err()
		})
	}, func() {
		if backend.State.Degraded() {
			stalled()
		}
	})
	return nil
}

// Delivered charges the client's quota for pub/sub messages that were sent to it, and waits until the quota
// allows more.
func (r *Redis) Delivered(ctx context.Context, bytes int) {
	r.s.meter.CountRead(bytes)
	r.s.meter.Wait(ctx, Read)
}
