package redis

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/status"
)

// streams caches the state of the Redis streams that are in use.
//
// The log is the source of truth: a stream's state is built by replaying the records of its key, so every
// broker arrives at the same state. Brokers coordinate by optimistic concurrency control. A broker runs
// commands against its cached state and appends the resulting events on the condition that the key's version
// has not changed. If it has, the broker rolls the events back, catches up with the log and runs the commands
// again.
type streams struct {
	broker  Broker
	writer  *writer
	serving context.Context
	// followers refreshes the streams that have blocked readers.
	followers followers

	mu   sync.Mutex
	keys map[string]*streamKey
	// bytes estimates the memory used by all cached states.
	bytes atomic.Int64
	// logBytes estimates the bytes that commands have appended to all streams.
	logBytes atomic.Uint64
}

// maxStreamMemory is the approximate memory budget of all streams. Above it, idle streams are evicted and later
// rebuilt from the log on demand. largeEntryCacheBytes limits the newest entries that each stream keeps in
// memory while at most half of the budget is used, and smallEntryCacheBytes applies above that.
const (
	maxStreamMemory      = 256 << 20
	largeEntryCacheBytes = 64 << 20
	smallEntryCacheBytes = 1 << 20
)

// entryCacheLimit returns how many bytes of entries one stream may currently keep in memory.
func (s *streams) entryCacheLimit() int {
	if s.bytes.Load() > maxStreamMemory/2 {
		return smallEntryCacheBytes
	}
	return largeEntryCacheBytes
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
	// n is this key's contribution to the result of a multi-key command.
	n int64
}

// streamTxn is the context in which a command handler runs: the stream's state, the operation, and the events
// to append.
type streamTxn struct {
	*redisstream.Stream
	*streamOp
	key *streamKey
	// now is the current Unix time in milliseconds.
	now    int64
	events []redisstream.Event
	fault  error
}

// emit applies an event to the in-memory state and queues it to be appended to the log.
func (t *streamTxn) emit(e redisstream.Event) {
	t.Apply(&e, keyindex.Version{})
	t.events = append(t.events, e)
}

// streamKey is the command queue and cached state of one stream. As with a keyQueue, commands that arrive while
// a write is in flight are applied together and written as one batch.
type streamKey struct {
	all   *streams
	topic string
	key   []byte

	mu      sync.Mutex
	waiting []*streamOp
	running bool
	used    time.Time
	evicted bool
	// readers has the wake-up channel of each blocked reader, and unfollow stops following the log for them.
	readers  map[chan<- struct{}]struct{}
	unfollow func()

	// The following fields belong to the goroutine that runs the queue. version identifies the last record
	// applied to state, and cursor is where the next replay starts.
	state   redisstream.Stream
	topicID ident.TopicID
	loaded  bool
	// outdated is set when retention has removed records that state refers to, so that it must be rebuilt.
	outdated bool
	version  keyindex.Version
	cursor   string
	size     int64
	// lastCheckpoint and checkpointLogBytes are the time and streams.logBytes at the last checkpoint.
	lastCheckpoint     time.Time
	checkpointLogBytes uint64
	// intervalStart is when the current checkpointInterval began.
	intervalStart time.Time
}

func newStreams(b Broker, w *writer, serving context.Context) *streams {
	return &streams{broker: b, writer: w, serving: serving, keys: map[string]*streamKey{}}
}

// getOrCreate returns the queue of a stream, creating it if necessary.
func (s *streams) getOrCreate(topic string, key []byte) *streamKey {
	var room [128]byte
	name := append(append(append(room[:0], topic...), 0), key...)
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.keys[string(name)]
	if k == nil {
		k = &streamKey{all: s, topic: topic, key: append([]byte{}, key...)}
		s.keys[string(name)] = k
	}
	return k
}

// submit queues o after all earlier operations on its stream.
func (s *streams) submit(topic string, key []byte, o *streamOp) {
	for !s.getOrCreate(topic, key).enqueue(o) {
	}
}

// enqueue adds o to the queue and starts the queue if it is idle. It returns false if the stream has been
// evicted.
func (k *streamKey) enqueue(o *streamOp) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.evicted {
		return false
	}
	k.waiting = append(k.waiting, o)
	if !k.running {
		k.running = true
		if g := k.all.writer.commitBatch; o.call == nil || o.call.command.access == reads || !addToBatch(g, &g.streams, k) {
			go k.run()
		}
	}
	return true
}

func (k *streamKey) run() {
	for k.runWaiting() {
	}
}

// runOnce runs the waiting operations on the calling goroutine and leaves later ones to a new goroutine.
func (k *streamKey) runOnce() {
	if k.runWaiting() {
		go k.run()
	}
}

// runWaiting runs the waiting operations and reports whether more have arrived since.
func (k *streamKey) runWaiting() (more bool) {
	now := time.Now()
	k.mu.Lock()
	ops := k.waiting
	k.waiting = nil
	k.mu.Unlock()
	for len(ops) > 0 {
		n := k.round(ops, now.Add(commandTimeout))
		for _, o := range ops[:n] {
			if o.call != nil {
				o.call.completePart()
			} else if o.done != nil {
				o.done(o.err)
			}
		}
		ops = ops[n:]
	}
	k.mu.Lock()
	more = len(k.waiting) > 0
	k.running, k.used = more, time.Now()
	k.mu.Unlock()
	if !more {
		k.all.accountAndEvict(k)
	}
	return more
}

// accountAndEvict updates the memory accounting for k, and evicts k if it is unused and its stream does not
// exist. If the total exceeds maxStreamMemory, it evicts idle streams until half of the budget is free.
func (s *streams) accountAndEvict(k *streamKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.mu.Lock()
	if !k.running && len(k.readers) == 0 && !k.state.Exists && !k.evicted {
		k.evicted = true // the next command creates a new entry
		delete(s.keys, k.topic+"\x00"+string(k.key))
		s.bytes.Add(-k.size)
		k.size = 0
	} else if !k.running && !k.evicted {
		size := k.state.Size()
		s.bytes.Add(size - k.size)
		k.size = size
	}
	k.mu.Unlock()
	if s.bytes.Load() <= maxStreamMemory {
		return
	}
	for name, k := range s.keys {
		k.mu.Lock()
		if !k.running && len(k.readers) == 0 && time.Since(k.used) > time.Second {
			k.evicted = true
			delete(s.keys, name)
			s.bytes.Add(-k.size)
		}
		k.mu.Unlock()
		if s.bytes.Load() <= maxStreamMemory/2 {
			return
		}
	}
}

// maxEvents and maxEventBytes limit the batch that one round appends.
const (
	maxEvents     = 4096
	maxEventBytes = 4 << 20
)

// round applies commands until they fill a batch, and returns how many of them are complete.
//
// The commands run against the state in memory, which may be stale. The log then confirms the result: writes
// are appended on the condition that the stream has not changed, and reads compare versions. If the state
// was stale, it is brought up to date and the commands run again, up to the time until.
func (k *streamKey) round(ops []*streamOp, until time.Time) int {
	ctx, cancel := context.WithDeadline(context.Background(), until.Add(commandTimeout))
	defer cancel()
	// floor is a version that the stream had after the commands arrived. A state that includes it is fresh
	// enough for reads, even if other brokers have appended more since.
	var floor keyindex.Version
	for retried := false; ; retried = true {
		err := k.load(ctx, retried)
		if err != nil {
			k.wakeReaders() // blocked readers may have missed an entry, so make them read again
			return k.fail(ops, err)
		}
		n, events := k.apply(ops)
		switch {
		case k.outdated:
			k.reset()
		case len(events) > 0:
			if err = k.append(events); err == nil {
				k.all.logBytes.Add(uint64(sizeOf(events) + len(events)*len(k.key)))
				k.checkpoint(true)
				return n
			}
			k.state.Rollback()
			code := status.CodeOf(err)
			if n > 1 && (code == status.BatchTooLarge || code == status.RecordTooLarge) {
				ops = ops[:n/2] // bisect, so that only the oversized command fails
			} else if code != status.ConditionFailed {
				k.loaded = false
				return k.fail(ops[:n], err)
			}
		case floor != keyindex.Version{} && k.version.Compare(floor) >= 0:
			return n
		default:
			var current bool
			if floor, current, err = k.current(ctx); err != nil {
				k.wakeReaders()
				return k.fail(ops[:n], err)
			}
			if current {
				k.checkpoint(false)
				return n
			}
		}
		if k.loaded = false; retried && time.Now().After(until) {
			return k.fail(ops[:n], errContended)
		}
	}
}

// errContended reports that a command was not applied. It is retryable, so clients see it as TRYAGAIN.
var errContended = status.New(status.Overloaded, "other brokers kept changing the stream, and the command was not applied")

func (k *streamKey) fail(ops []*streamOp, err error) int {
	for _, o := range ops {
		o.fail(err)
	}
	return len(ops)
}

// fail replaces the result of the operation with an error.
func (o *streamOp) fail(err error) {
	o.out.buf, o.n, o.err = o.out.buf[:0], 0, err
	o.out.brokerError(err)
}

// apply runs operations against the in-memory state until their events fill a batch. It returns the number of
// operations run and their events.
func (k *streamKey) apply(ops []*streamOp) (n int, events []redisstream.Event) {
	now, size := int64(k.all.broker.Now())/1_000, 0
	var typeErr error
	if !k.state.Exists && slices.ContainsFunc(ops, func(o *streamOp) bool { return !o.anyType }) {
		typeErr = k.checkNotString()
	}
	var t streamTxn
	events = make([]redisstream.Event, 0, min(len(ops), maxEvents))
	for n < len(ops) && len(events) < maxEvents && size < maxEventBytes {
		o := ops[n]
		n++
		o.out.buf, o.none, o.n, o.changed, o.err = o.out.buf[:0], false, 0, false, nil
		if typeErr != nil && !o.anyType {
			o.fail(typeErr)
			continue
		}
		t = streamTxn{Stream: &k.state, streamOp: o, key: k, now: now, events: events}
		o.run(&t)
		size += sizeOf(t.events[len(events):])
		o.changed, events = len(t.events) > len(events), t.events
		if t.fault != nil {
			o.fail(t.fault)
		}
	}
	return n, events
}

// checkNotString returns a status.WrongTopicType error if the key holds a string.
func (k *streamKey) checkNotString() error {
	stringTopic, ok := stringTopicFor(k.topic)
	if !ok {
		return nil
	}
	version, ok := k.all.broker.TryVersion(stringTopic, k.key)
	if ok && version == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(k.all.serving, commandTimeout)
	defer cancel()
	v, err := k.all.broker.ReadKey(ctx, kv.KeyRead{Topic: stringTopic, Key: k.key})
	if err == nil && v.Found {
		return status.New(status.WrongTopicType, "the key holds a string")
	}
	return err
}

// current reports whether the state matches the log, and returns the version of the stream's newest record.
// The version is zero if there is no such record, and may be zero if that record deletes the stream.
func (k *streamKey) current(ctx context.Context) (newest keyindex.Version, current bool, err error) {
	version, ok := k.all.broker.TryVersion(k.topic, k.key)
	if !ok {
		v, err := k.all.broker.ReadKey(ctx, kv.KeyRead{Topic: k.topic, Key: k.key})
		if err != nil {
			return newest, false, err
		}
		if !v.Found {
			return newest, !k.state.Exists, nil // the stream never existed or was deleted
		}
		version = v.Version
	}
	if version == k.version.String() {
		return k.version, true, nil
	}
	return versionOf(version), false, nil
}

// append writes events to the log on the condition that the stream has not changed, and waits for the result.
// On success it commits them in the state and wakes blocked readers if necessary. On failure the caller must
// roll the state back.
func (k *streamKey) append(events []redisstream.Event) error {
	by, as := k.all.writer.sequencer.next(uint64(len(events)))
	b := batch.Acquire(batch.Options{Producer: as})
	defer b.Release()
	now := time.Now()
	for i := range events {
		r := events[i].Record(k.key, now)
		if err := b.AddSequenced(&r, as.First+uint64(i)); err != nil {
			k.all.writer.sequencer.complete(by, as.First)
			return leader.InvalidBatch(err)
		}
	}
	version := k.version.String()
	type answer struct {
		res leader.Result
		err error
	}
	done := make(chan answer, 1)
	k.all.broker.BatchWrites(func() {
		k.all.broker.Produce(topics.ProduceRequest{
			Topic: k.topic, Batch: b.Finish(), If: leader.Condition{IfAbsent: version == "", IfVersion: version},
		}, func(res leader.Result, err error) { done <- answer{res, err} })
	})
	a := <-done
	k.all.writer.sequencer.complete(by, as.First)
	if a.err != nil {
		return a.err
	}
	k.state.Commit()
	k.version = a.res.Version
	wakes := false
	for i := range events {
		wakes = wakes || events[i].Wakes()
		if events[i].Name == "" {
			if e := k.state.Entry(events[i].ID); e != nil {
				e.At = keyindex.Version{Epoch: k.version.Epoch, Offset: k.version.Offset - ident.Offset(len(events)-1-i)}
			}
		}
	}
	k.state.EvictFields(k.all.entryCacheLimit())
	if wakes {
		k.wakeReaders()
	}
	return nil
}

// reset discards the state, so that the next load rebuilds it from the log.
func (k *streamKey) reset() {
	k.state, k.version, k.cursor, k.loaded, k.outdated = redisstream.Stream{}, keyindex.Version{}, "", false, false
}

// load brings the state up to date unless it is already loaded. stale is set if the state has just been found
// to differ from the log.
func (k *streamKey) load(ctx context.Context, stale bool) error {
	if k.loaded {
		return nil
	}
	t, err := k.all.broker.Lookup(k.topic)
	if err != nil {
		return err
	}
	before := k.version
	if k.topicID != t.ID() { // a recreated topic must not inherit the state of the deleted one
		k.topicID = t.ID()
		k.reset()
	}
	// A new stream needs no replay. On a broker other than the leader a deleted stream looks the same, but an
	// append must name the version of its last record, which only a replay finds.
	if k.cursor == "" && !stale {
		if _, k.loaded, err = k.current(ctx); k.loaded || err != nil {
			return err
		}
	}
	if err := k.readLog(ctx); err != nil {
		return err
	}
	if stale && k.version == before && before != (keyindex.Version{}) {
		// The log differs but has nothing newer: retention may have removed all records of the stream.
		v, err := k.all.broker.ReadKey(ctx, kv.KeyRead{Topic: k.topic, Key: k.key})
		if err == nil && !v.Found {
			k.reset()
			err = k.readLog(ctx)
		}
		if err != nil {
			return err
		}
	}
	k.loaded = true
	if k.version != before {
		k.wakeReaders()
	}
	return nil
}

// readLog replays the records of the stream from the cursor to the end of the log.
func (k *streamKey) readLog(ctx context.Context) error {
	for {
		from := logreader.Start{}
		if k.cursor != "" {
			from = logreader.Start{Kind: logreader.StartCursor, Cursor: k.cursor}
		}
		d, err := k.all.broker.Fetch(ctx, logreader.FetchRequest{Topic: k.topic, Start: from, Filter: logreader.Filter{Key: k.key}})
		if err != nil {
			return err
		}
		err = k.replay(&d)
		d.Release()
		if err != nil {
			return err
		}
		if k.cursor = d.Cursor; d.AtEnd {
			return nil
		}
	}
}

// replay applies the fetched records that are newer than the state.
func (k *streamKey) replay(d *logreader.Delivery) error {
	var r batch.Reader
	err := d.Each(&r, func(v *batch.View, _ int) error {
		if at := keyindex.VersionOf(r.Header(), v); at.Compare(k.version) > 0 {
			rec := v.ToRecord()
			k.state.Replay(&rec, at, rec.AppendTime)
			k.version = at
		}
		return nil
	})
	k.state.EvictFields(k.all.entryCacheLimit())
	return err
}

var errOutdated = status.New(status.Unavailable, "retention has removed entries of the stream")

// fields returns the encoded fields of an entry, reading them from the log if they were evicted. On failure it
// sets t.fault and returns nil.
func (t *streamTxn) fields(e *redisstream.Entry) []byte {
	if e.Fields != nil {
		return e.Fields
	}
	ctx, cancel := context.WithTimeout(t.key.all.serving, commandTimeout)
	defer cancel()
	v, err := t.key.all.broker.ReadKey(ctx, kv.KeyRead{Topic: t.key.topic, Key: t.key.key, Version: e.At.String()})
	if err == nil && !v.Found {
		t.key.outdated, err = true, errOutdated
	}
	if err != nil {
		t.fault = err
		return nil
	}
	return redisstream.FieldsOf(v.Value, e.Plain)
}
