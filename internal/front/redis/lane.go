package redis

import (
	"bytes"
	"context"
	"math"
	"sync"
	"time"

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
	// err is the error of the broker with which the operation failed.
	err error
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

// lane is the queue of one key.
type lane struct {
	all   *lanes
	shard *shard
	hash  uint64
	// chained is the next lane in its bucket.
	chained *lane
	// waiting are the commands that have come since; the shard's lock guards it.
	waiting []*op
	running []*op
	first   [1]*op // the memory of running for a single one
	// version is that of the value which was read or written last, zero for none, if known.
	known   bool
	version keytable.Version
	value   value
	// change is the write on its way, which makes the key have next. began is when one was refused first.
	change leader.GroupWrite
	next   value
	began  time.Time
	// replaces: the key may be a stream, which ends with the write.
	replaces bool
	peeked   [1]keys.Peeked
}

func newLanes(b Broker, g *gathered) *lanes {
	return &lanes{broker: b, writer: writer{broker: b, gathered: g}}
}

// submit has a command applied behind all that came before it for its key. had, if not nil, is what that had a moment ago.
func (l *lanes) submit(o *op, had *keys.Peeked) {
	s, hash := l.shardOf(o.key)
	s.mu.Lock()
	if at := s.find(hash, &o.home); at != nil {
		at.waiting = append(at.waiting, o)
		s.mu.Unlock()
		return
	}
	at, _ := l.spare.Get().(*lane)
	if at == nil {
		at = new(lane)
		at.change.Done = at.wrote
	}
	at.all, at.shard, at.hash, at.first[0] = l, s, hash, o
	at.running = at.first[:]
	s.add(at)
	s.mu.Unlock()
	if had != nil && had.Found {
		at.learn(had, false)
	}
	at.run()
}

// busy says whether somebody is changing a key.
func (l *lanes) busy(of *home) bool {
	s, hash := l.shardOf(of.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.find(hash, of) != nil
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

// look reads what the key has, and applies the commands to that. For writes a loop that is about to commit does so.
func (at *lane) look() {
	if g := at.all.writer.gathered; at.running[0].call.command.does == reads || !gather(g, &g.looks, at) {
		at.looked(peek(at.all.broker, &at.running[0].home, &at.peeked))
	}
}

// lookTogether reads the keys that the commands of a turn depend on. Most of that is waiting for memory, and several can wait at once.
func lookTogether(b Broker, looks []*lane) {
	peeked := make([]keys.Peeked, min(len(looks), keytable.PrefetchKeys))
	for len(looks) > 0 {
		topic, n := looks[0].running[0].strings, 0
		for ; n < min(len(looks), len(peeked)) && looks[n].running[0].strings == topic; n++ {
			peeked[n] = keys.Peeked{Key: looks[n].running[0].key}
		}
		b.Peek(topic, peeked[:n])
		for i, at := range looks[:n] {
			at.looked(&peeked[i])
		}
		looks = looks[n:]
	}
}

// looked goes on with what a peek has found, or asks for the key.
func (at *lane) looked(v *keys.Peeked) {
	of := &at.running[0].home
	if v.Known && (v.Found || at.all.streams.surelyNone(of)) {
		at.learn(v, false)
		at.apply(true)
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		v, err := at.all.broker.ReadKey(ctx, keys.KeyRead{Topic: of.strings, Key: of.key})
		stream := false
		if err == nil && !v.Found {
			stream, err = at.all.streams.exists(ctx, of)
		}
		if err != nil {
			at.fail(err)
			return
		}
		at.learn(&keys.Peeked{Found: v.Found, Value: v.Value, Version: versionOf(v.Version), Expiry: v.Expiry}, stream)
		at.apply(true)
	}()
}

// peek reads one key into some memory.
func peek(b Broker, of *home, into *[1]keys.Peeked) *keys.Peeked {
	into[0] = keys.Peeked{Key: of.key}
	b.Peek(of.strings, into[:])
	return &into[0]
}

// versionOf reads a version that a broker gave.
func versionOf(text string) keytable.Version {
	v, _ := keytable.ParseVersion(text)
	return v
}

// learn takes what the key has.
func (at *lane) learn(v *keys.Peeked, stream bool) {
	at.known, at.version = true, keytable.Version{}
	if at.value, at.change.HeldAt = (value{stream: stream}), (keytable.Version{}); v.Expiry == 0 {
		at.change.HeldAt = v.Head
	}
	if v.Found {
		at.version = v.Version
		at.value = value{found: true, bytes: v.Value, expiry: v.Expiry}
	}
}

// apply applies the commands. Fresh says that the value was read for them: without that, who only reads would be
// told what another broker may have changed.
func (at *lane) apply(fresh bool) {
	v := &at.next
	if *v = (value{}); at.known {
		*v = at.value
	}
	v.clock, v.at, v.changed = at.all.broker, 0, false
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
	if at.change.If = (keytable.Version{}); at.known {
		at.change.If, w.IfAbsent = at.version, at.version == keytable.Version{}
	}
	if v.found {
		w.Change, w.Value = leader.KeyPut, v.bytes
		switch {
		case v.expiry == 0:
		case at.change.If != keytable.Version{} && v.expiry == at.value.expiry:
			w.KeepTTL = true
		default:
			w.TTL, w.TTLMicros = ttlUntil(v.expiry, v.now()), max(int64(v.expiry-v.now()), 1)
		}
	}
	v.stream = false
	at.replaces = v.found && (!at.known || at.value.stream) && at.all.streams.mayHave(&at.running[0].home)
	at.all.writer.write(&at.change)
}

// wrote takes the outcome of a write that went with others. What had no effect goes alone.
func (at *lane) wrote(version keytable.Version, err error) {
	if status.CodeOf(err) == status.Unavailable {
		at.all.writer.alone(at.change.Alone(), func(res keys.KeyResult, err error) { at.ended(versionOf(res.Version), err) })
		return
	}
	at.ended(version, err)
}

// ended takes the outcome of a write.
func (at *lane) ended(version keytable.Version, err error) {
	code := status.CodeOf(err)
	if code == status.ConditionFailed && at.began.IsZero() {
		at.began = time.Now()
	}
	switch {
	case err == nil:
		if at.replaces {
			of := &at.running[0].home
			at.all.streams.submit(of.streams, of.key, &streamOp{run: dropStream, out: &reply{}, anyType: true})
		}
		at.known, at.version, at.value = true, keytable.Version{}, at.next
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

// maxTTLMicros is the longest time to live that a time.Duration holds, about 292 years. It leaves room for a
// leader of an older release, which overflows when it rounds up the largest duration.
const maxTTLMicros = math.MaxInt64/int64(time.Microsecond) - 1

// ttlUntil returns the time until expiry, at most maxTTLMicros.
func ttlUntil(expiry, now ident.Timestamp) time.Duration {
	return time.Duration(min(max(int64(expiry-now), 1), maxTTLMicros)) * time.Microsecond
}

// fail answers the commands with an error.
func (at *lane) fail(err error) {
	at.known = false
	for _, o := range at.running {
		o.out.buf = o.out.buf[:0]
		o.out.fault(err)
		o.n, o.err = 0, err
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
	at.shard.remove(at)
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
