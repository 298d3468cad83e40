package redis

import (
	"bytes"
	"context"
	"math"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/status"
)

// op is what a command does to one key of a cache.
type op struct {
	call *call
	home
	// args are those of the command; args[1] is the key.
	args  [][]byte
	apply func(*op, *value)
	// blind: what the key has does not matter. any: it may be a stream.
	blind, any bool
	// most is how long the value may become.
	most int
	// out is where the answer goes, n a part of one.
	out *reply
	n   int64
}

// name is that of the command, as errors have it.
func (o *op) name() string { return o.call.command.name }

// lanes have the keys that somebody is changing. All that comes for such a key waits in its lane: it is applied
// together and written as one value, so that any number of connections change a key with one write for each sync,
// and none of them has to try again.
//
// The write has the condition that the key is as it was read. If another broker, or a client of another protocol,
// was faster, the commands are applied anew. So a command takes effect once, or is told that it had none.
type lanes struct {
	broker  Broker
	streams *streams
	writer  writer
	shards  [64]shard
	spare   sync.Pool // lanes that have ended
}

type shard struct {
	mu    sync.Mutex
	lanes map[string]*lane
}

// lane is the queue of one key.
type lane struct {
	all   *lanes
	shard *shard
	key   string
	// waiting are the commands that have come since; the shard's lock guards it.
	waiting []*op
	running []*op
	first   [1]*op // the memory of running for a single one
	// version is that of the value which was read or written last, empty for none, if known.
	known   bool
	version string
	value   value
	// change is the write on its way, which makes the key have next. began is when one was refused first.
	change leader.GroupWrite
	next   value
	began  time.Time
	// replaces: the key may be a stream, which ends with the write.
	replaces bool
}

func newLanes(b Broker) *lanes {
	l := &lanes{broker: b, writer: writer{broker: b}}
	for i := range l.shards {
		l.shards[i].lanes = map[string]*lane{}
	}
	return l
}

// submit has a command applied behind all that came before it for its key.
func (l *lanes) submit(o *op) {
	s := &l.shards[xxh3.Hash(o.args[1])%uint64(len(l.shards))]
	s.mu.Lock()
	if at := s.lanes[string(o.args[1])]; at != nil {
		at.waiting = append(at.waiting, o)
		s.mu.Unlock()
		return
	}
	at, _ := l.spare.Get().(*lane)
	if at == nil {
		at = new(lane)
		at.change.Done = at.wrote
	}
	at.all, at.shard, at.key, at.first[0] = l, s, string(o.args[1]), o
	at.running = at.first[:]
	s.lanes[at.key] = at
	s.mu.Unlock()
	at.run()
}

// busy says whether somebody is changing a key.
func (l *lanes) busy(key []byte) bool {
	s := &l.shards[xxh3.Hash(key)%uint64(len(l.shards))]
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lanes[string(key)] != nil
}

// patience is how long a command is tried while others change its key or no leader can be found.
const patience = 10 * time.Second

// run applies the commands that are running.
func (at *lane) run() {
	if at.known || at.running[0].blind {
		at.apply(false)
		return
	}
	at.look()
}

// look reads what the key has, and applies the commands to that.
func (at *lane) look() {
	of := &at.running[0].home
	q := keys.KeyRead{Topic: of.strings, Key: of.key}
	if v, ok := at.all.broker.ReadKeyNow(q); ok && (v.Found || at.all.streams.surelyNone(of)) {
		at.read(&v, false)
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		v, err := at.all.broker.ReadKey(ctx, q)
		stream := false
		if err == nil && !v.Found {
			stream, err = at.all.streams.exists(ctx, of)
		}
		if err != nil {
			at.fail(err)
			return
		}
		at.read(&v, stream)
	}()
}

// read takes what the key has.
func (at *lane) read(v *keys.KeyValue, stream bool) {
	at.known, at.version = true, ""
	at.value = value{stream: stream}
	if v.Found {
		at.version = v.Version
		at.value = value{found: true, bytes: v.Value, expiry: v.Expiry}
	}
	at.apply(true)
}

// apply applies the commands. Fresh says that the value was read for them: without that, who only reads would be
// told what another broker may have changed.
func (at *lane) apply(fresh bool) {
	v := &at.next
	if *v = (value{}); at.known {
		*v = at.value
	}
	v.now, v.changed = at.all.broker.Now(), false
	for _, o := range at.running {
		if !at.known && !v.changed && !o.blind {
			at.look() // the blind ones before it were refused
			return
		}
		if o.out.buf = o.out.buf[:0]; v.stream && !o.any {
			o.out.fail(errWrongType)
			continue
		}
		o.apply(o, v)
	}
	switch {
	case v.changed:
		at.write()
	case fresh || !at.known:
		at.answer()
	default:
		at.look()
	}
}

// write stores what the commands have made of the value.
func (at *lane) write() {
	v, w := &at.next, &at.change.KeyWrite
	*w = leader.KeyWrite{Topic: at.running[0].strings, Key: at.running[0].key, Change: leader.KeyDelete}
	if at.known {
		w.IfVersion, w.IfAbsent = at.version, at.version == ""
	}
	if v.found {
		w.Change, w.Value = leader.KeyPut, v.bytes
		switch {
		case v.expiry == 0:
		case w.IfVersion != "" && v.expiry == at.value.expiry:
			w.KeepTTL = true
		default:
			w.TTL = ttlUntil(v.expiry, v.now)
		}
	}
	v.stream = false
	at.replaces = v.found && (!at.known || at.value.stream) && at.all.streams.mayHave(&at.running[0].home)
	at.all.writer.write(&at.change)
}

// wrote takes the outcome of a write that went with others. What had no effect goes alone.
func (at *lane) wrote(version keytable.Version, err error) {
	if status.CodeOf(err) == status.Unavailable {
		at.all.writer.alone(at.change.KeyWrite, func(res keys.KeyResult, err error) { at.ended(res.Version, err) })
		return
	}
	if err == nil && !at.replaces && !at.answerLast() {
		return
	}
	at.ended(version.String(), err)
}

// ended takes the outcome of a write.
func (at *lane) ended(version string, err error) {
	code := status.CodeOf(err)
	if code == status.ConditionFailed && at.began.IsZero() {
		at.began = time.Now()
	}
	switch {
	case err == nil:
		if of := &at.running[0].home; at.replaces {
			at.all.streams.submit(of.streams, of.key, &streamOp{run: dropStream, out: &reply{}})
		}
		at.known, at.version, at.value = true, "", at.next
		if at.next.found {
			at.version = version
		}
		at.answer()
	case code == status.ConditionFailed && time.Since(at.began) < patience:
		at.known = false
		at.run()
	case code == status.ConditionFailed:
		at.fail(status.New(status.Overloaded, "the key is changed all the time"))
	default:
		at.fail(err)
	}
}

// ttlUntil is how long it is until a time, 292 years at most.
func ttlUntil(expiry, now ident.Timestamp) time.Duration {
	return time.Duration(min(max(int64(expiry-now), 1), math.MaxInt64/int64(time.Microsecond))) * time.Microsecond
}

// fail answers the commands with an error.
func (at *lane) fail(err error) {
	at.known = false
	for _, o := range at.running {
		o.out.buf = o.out.buf[:0]
		o.out.fault(err)
	}
	at.answer()
}

// answer says that the commands are done, and goes on with those that have come since.
func (at *lane) answer() {
	if at.answerLast() {
		done := at.running
		at.shard.mu.Lock()
		at.running, at.waiting = at.waiting, nil
		at.shard.mu.Unlock()
		at.value.bytes = bytes.Clone(at.value.bytes) // they may be those of a command that is over now
		at.began = time.Time{}
		for _, o := range done {
			o.call.settle()
		}
		at.run()
	}
}

// answerLast ends the lane and says that its commands are done, unless others have come since.
func (at *lane) answerLast() (more bool) {
	at.shard.mu.Lock()
	if len(at.waiting) > 0 {
		at.shard.mu.Unlock()
		return true
	}
	delete(at.shard.lanes, at.key)
	at.shard.mu.Unlock()
	for _, o := range at.running {
		o.call.settle()
	}
	spare, done := &at.all.spare, at.change.Done
	*at = lane{}
	at.change.Done = done
	spare.Put(at)
	return false
}
