package api

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

// Publish appends an admitted message to the tenant's message topic, with its channel as the key. It does not block,
// and calls done as Log.Produce does.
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
	r.s.backend.Produce(topics.ProduceRequest{Topic: r.Topics.Messages, Batch: b}, done)
}

// subscribeTimeout limits how long Subscribe looks for the end of the topic.
const subscribeTimeout = 10 * time.Second

// Subscribe starts a goroutine that calls deliver with each message that the tenant publishes from now on, until ctx is
// done. If the topic is deleted and created again, it continues with the new one.
//
// One subscription can serve all of the tenant's clients and outlive this session. The server must admit each of them
// with RedisRead, and call Delivered for what it sends.
func (r *Redis) Subscribe(ctx context.Context, deliver func(channel, message []byte)) error {
	topic, backend := r.Topics.Messages, r.s.backend
	if err := r.require(MayRead, topic); err != nil {
		return err
	}
	starting, cancel := context.WithTimeout(ctx, subscribeTimeout)
	defer cancel()
	end, err := backend.Fetch(starting, FetchRequest{Topic: topic, Start: Start{Kind: StartEnd}})
	if err != nil {
		return err
	}
	since := backend.Now()
	restart := func() Start { return Start{Kind: StartTime, Time: since} }
	go logreader.Tail(ctx, backend.Fetch, topic, Start{Kind: StartCursor, Cursor: end.Cursor}, restart, func(d *Delivery, _ bool) {
		if len(d.Slices) > 0 {
			since = backend.Now()
		}
		var records batch.Reader
		// Ignore the error: the broker has already reported any corrupt data while reading it.
		_ = d.Each(&records, func(v *batch.View, _ int) error {
			deliver(v.Key, v.Value)
			return ctx.Err()
		})
	})
	return nil
}

// Delivered charges messages that were sent to the client, and waits until it may receive more.
func (r *Redis) Delivered(ctx context.Context, bytes int) {
	r.s.meter.CountRead(bytes)
	r.s.meter.Wait(ctx, Read)
}
