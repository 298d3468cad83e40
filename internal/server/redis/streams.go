package redis

import (
	"context"
	"fmt"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/status"
)

// streams submits stream commands to the store.
type streams struct {
	store       *redisstreams.Store
	broker      Broker
	commitBatch *commitBatch
	// stopped is closed when the store's background work has ended.
	stopped chan struct{}
}

// startStreams starts a store that runs until ctx is done.
func startStreams(ctx context.Context, cfg *Config, limits redisstreams.Limits, g *commitBatch) *streams {
	store := redisstreams.Config{Broker: cfg.Broker, Log: cfg.Log, Limits: limits}
	for _, p := range cfg.Prefixes {
		store.Topics = append(store.Topics, p.Topic)
	}
	s := &streams{store: redisstreams.New(ctx, store), broker: cfg.Broker, commitBatch: g, stopped: make(chan struct{})}
	go func() {
		defer close(s.stopped)
		if s.broker != nil {
			s.store.Run()
		}
	}()
	return s
}

// streamKey is the queue of a stream whose start was left to an event loop.
type streamKey redisstreams.Queue

func (k *streamKey) run()     { (*redisstreams.Queue)(k).Run() }
func (k *streamKey) runOnce() { (*redisstreams.Queue)(k).RunOnce() }

// submit queues o after all earlier operations on its stream.
func (s *streams) submit(topic string, key []byte, o *streamOp) {
	o.streams = s
	k := (*streamKey)(s.store.Submit(topic, key, o))
	if g := s.commitBatch; k != nil && (o.call == nil || o.call.command.access == reads || !addToBatch(g, &g.streams, k)) {
		go k.run()
	}
}

// watch returns a channel that receives a value when one of the streams may have new entries. The caller must
// call unwatch.
func (s *database) watch(keys [][]byte) (woken <-chan struct{}, unwatch func()) {
	wake := make(chan struct{}, 1)
	stops := make([]func(), len(keys))
	for i, key := range keys {
		at := s.locate(key)
		stops[i] = s.streams.store.Watch(at.streams, at.key, wake)
	}
	return wake, func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// streamOp is a command's operation on one stream. call is nil for an internal operation.
type streamOp struct {
	call *call
	run  func(*streamTxn)
	out  *reply
	// done, if set, receives the result of an operation that has no call.
	done func(error)
	err  error
	// changed reports whether the command changed the stream. It is meaningful only if err is nil.
	changed bool
	// anyType makes a key that holds a string count as a missing stream instead of a type error.
	anyType bool
	// none is set if a read found no entries, so that the command may block.
	none bool
	// at is set if the operation is part of its connection's streamChain.
	at keyLocation
	// n is this key's contribution to the result of a multi-key command.
	n int64

	streams *streams
	// view is the argument of run. It is stored here to save an allocation.
	view streamTxn
}

// Run implements redisstreams.Op.
func (o *streamOp) Run(t *redisstreams.Txn) {
	o.out.buf, o.none, o.n = o.out.buf[:0], false, 0
	if !t.Exists && !o.anyType {
		if t.Fault = o.streams.checkNotString(t); t.Fault != nil {
			return
		}
	}
	o.view = streamTxn{Stream: t.Stream, streamOp: o, txn: t, now: t.Now}
	o.run(&o.view)
	if t.Fault == nil {
		t.Fault = o.view.fault
	}
	o.view = streamTxn{} // an idle connection must not keep an evicted stream in memory
}

// Done implements redisstreams.Op.
func (o *streamOp) Done(changed bool, err error) {
	if o.changed, o.err = changed, err; err != nil {
		o.out.buf, o.n = o.out.buf[:0], 0
		o.out.brokerError(err)
	}
	if o.Accepted(); o.call != nil {
		o.call.completePart()
	} else if o.done != nil {
		o.done(err)
	}
}

// checkNotString returns a status.WrongTopicType error if the key holds a string.
func (s *streams) checkNotString(t *redisstreams.Txn) error {
	stringTopic, ok := stringTopicFor(t.Topic())
	if !ok {
		return nil
	}
	if version, ok := s.broker.TryVersion(stringTopic, t.Key()); ok && version == "" {
		return nil
	}
	v, err := s.broker.ReadKey(t.Context(), kv.KeyRead{Topic: stringTopic, Key: t.Key()})
	if err == nil && v.Found {
		return status.New(status.WrongTopicType, "the key holds a string")
	}
	return err
}

// streamTxn is the context in which a command handler runs: the stream's state and the operation.
type streamTxn struct {
	*redisstream.Stream
	*streamOp
	txn *redisstreams.Txn
	// now is the current Unix time in milliseconds.
	now int64
	// fault replaces the reply with an error and discards the command's events.
	fault error
}

// emit applies an event to the state and queues it to be appended to the log.
func (t *streamTxn) emit(e redisstream.Event) { t.txn.Emit(e) }

// fields returns the encoded fields of an entry. On failure it sets t.fault and returns nil.
func (t *streamTxn) fields(e *redisstream.Entry) []byte {
	fields := t.txn.Fields(e)
	if t.txn.Fault != nil {
		t.fault = t.txn.Fault
	}
	return fields
}

// full reports whether the stream must not grow, and if so writes the error.
func (t *streamTxn) full() bool {
	limit, full := t.txn.Full()
	if full {
		t.out.fail(fmt.Sprintf("OOM the stream's entries and pending lists have reached the memory limit of %d bytes: "+
			"trim the stream or acknowledge its pending entries", limit))
	}
	return full
}

func dropStream(t *streamTxn) {
	if t.Exists {
		t.n = 1
		t.emit(redisstream.Drop())
	}
}

// exists reports whether the key holds a stream.
func (s *streams) exists(ctx context.Context, at *keyLocation) (bool, error) {
	if at.streams == "" {
		return false, nil
	}
	return s.store.Exists(ctx, at.streams, at.key)
}

// StreamBytes returns the estimated memory of the loaded streams.
func (s *Server) StreamBytes() int64 { return s.streams.store.CachedBytes() }
