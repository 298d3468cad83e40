package kv

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Lookup is the read of one key. The caller sets Key and NoValue.
type Lookup struct {
	Key []byte
	// NoValue skips reading the value, and asks only for Found, Version and Sum.
	NoValue bool
	// Value is the result of the lookup. Its write time may be omitted if the value is short.
	cache.Value
	Err error
	// WithPrevious is set if the key was read at the same instant as the previous key of its batch.
	WithPrevious bool
}

// ReadBatch is a list of keys of one topic, which are read in order.
type ReadBatch struct {
	Topic string
	Keys  []Lookup
	// Sum must be set if and only if the topic is a counter. By is the consistency level of the reads.
	Sum bool
	By  topics.Freshness
	// MaxBytes ends the batch early once the values read so far reach this size. 0 selects maxReadBytes.
	MaxBytes int
	// Read is set to the number of keys that were read, which is at least one.
	Read int
	// Done is called if ReadKeys returns false, exactly once and from any goroutine. It must not block.
	Done func()

	topic *topics.Topic
	// version, if not zero, asks for that version instead of the newest; the batch then has a single key.
	// written is set if the caller needs the time at which each value was written.
	version keyindex.Version
	written bool
	bytes   int
	began   quorum.Instant
	// timedOut lists the ranges in which a read of this batch has timed out. The batch's remaining keys in
	// those ranges fail immediately.
	timedOut []*topics.Range
}

const maxReadBytes = 1 << 20

// finished reports whether the batch is complete, so that no further key should be read.
func (b *ReadBatch) finished() bool { return b.Read == len(b.Keys) || b.bytes >= b.MaxBytes }

// next returns the range of the next key.
func (b *ReadBatch) next() *topics.Range {
	return b.topic.ActiveRange(keyspace.PositionOf(b.Keys[b.Read].Key))
}

// add records the result of the next key.
func (b *ReadBatch) add(v *cache.Value) {
	b.Keys[b.Read].Value, b.Keys[b.Read].Err, b.Keys[b.Read].WithPrevious = *v, nil, false
	b.Read, b.bytes = b.Read+1, b.bytes+len(v.Bytes)
}

// fail records an error for the next key and for the keys of the same range that directly follow it.
func (b *ReadBatch) fail(err error) {
	for r := b.next(); b.Read < len(b.Keys) && b.next() == r; b.Read++ {
		b.Keys[b.Read].Value, b.Keys[b.Read].Err = cache.Value{}, err
	}
}

// ReadKeys reads keys without blocking. It returns true if it could do so from memory. Otherwise it returns
// false and calls b.Done later. Unless b.By is Stale, each value reflects all writes acknowledged before the
// call. The errors are those of ReadKey.
func (k *Store) ReadKeys(b *ReadBatch) (finished bool) {
	t, err := k.topicForRead(b.Topic)
	if err == nil {
		err = (&KeyRead{Topic: b.Topic, Sum: b.Sum}).checkTopic(t.Info())
	}
	if err != nil {
		for i := range b.Keys {
			b.Keys[i].Value, b.Keys[i].Err = cache.Value{}, err
		}
		b.Read = len(b.Keys)
		return true
	}
	if b.reset(t); k.readMemory(b) {
		return true
	}
	b.began = k.manager.Elapsed()
	k.continueRead(b)
	return false
}

// topicForRead finds the topic of a client's read. It fails in a read-only cluster, whose standby may already have newer values.
func (k *Store) topicForRead(name string) (*topics.Topic, error) {
	if k.manager.ReadOnly() {
		return nil, catalog.ErrReadOnly
	}
	return k.manager.Lookup(name)
}

func (b *ReadBatch) reset(t *topics.Topic) {
	if b.topic, b.Read, b.bytes, b.timedOut = t, 0, 0, nil; b.MaxBytes == 0 {
		b.MaxBytes = maxReadBytes
	}
}

// readMemory reads keys as long as that needs neither the disk nor another broker. It reports whether the
// batch is finished.
func (k *Store) readMemory(b *ReadBatch) bool {
	for before := -1; !b.finished() && b.Read > before && b.By == topics.ByLease; {
		before = b.Read
		r := b.next()
		part := r.LocalReplica()
		if part == nil {
			break
		}
		part.Lock()
		if r.Leader().Keys() != nil && r.Leader().Ended() == nil && part.Leased() {
			k.lookUp(r, b)
			r.CountRequests(b.Read - before)
		}
		part.Unlock()
	}
	return b.finished()
}

// maxLockedLookups limits the keys that are looked up under one acquisition of a range's lock. It covers a whole
// request from another broker, so that its keys are normally read at one instant.
const maxLockedLookups = maxRequestKeys

// lookUp reads the batch's next keys from the memory of a range that this broker leads. It stops at a key whose
// value is on disk, or whose TTL has passed although no record in the log has a late enough timestamp to expire
// it, and returns that key's index entry. The caller must hold the range lock, and must confirm that the
// results are linearizable.
func (k *Store) lookUp(r *topics.Range, b *ReadBatch) (stopped leader.Found) {
	var now ident.Timestamp
	for n := 0; n < maxLockedLookups && !b.finished() && b.next() == r; n++ {
		if ahead := b.Keys[b.Read:]; n%keyindex.PrefetchKeys == 0 {
			r.Leader().Keys().Prefetch(len(ahead), func(i int) []byte { return ahead[i].Key })
			if len(ahead) > 1 && !ahead[0].NoValue && r.Leader().Keys().Cache.Index != nil {
				k.values.cache.prefetch(b.topic, ahead)
			}
		}
		l := &b.Keys[b.Read]
		f := r.Leader().FindKey(l.Key, b.version, &now)
		v := cache.Value{Found: f.Found, Version: f.Version, Sum: f.Sum, Expiry: f.Expiry}
		switch {
		case f.Tick:
			return f
		case !f.Found || l.NoValue || r.Leader().Keys().Counter.Index != nil:
		case f.Short != 0 && !b.written:
			v.Bytes = f.Short.Append(nil)
		case b.version.Epoch != 0 || !k.values.GetCached(b.topic, l.Key, &v):
			return f
		}
		v.Expiry = r.Leader().ExpiryLead().FromLog(v.Expiry)
		b.add(&v)
		l.WithPrevious = n > 0
	}
	return stopped
}

// continueRead reads the remaining keys in the background. Reads for a remote leader are combined.
func (k *Store) continueRead(b *ReadBatch) {
	r := b.next()
	if b.By == topics.ByLease && b.version.Epoch == 0 && !r.RemoteLeader().IsZero() {
		k.queues.of(k, r).reads.add(b)
		return
	}
	k.readInBackground(b)
}

// readInBackground reads the remaining keys in a new goroutine, which waits for disks and leaders.
func (k *Store) readInBackground(b *ReadBatch) {
	k.manager.SpawnOr(func() {
		for !k.readMemory(b) {
			r := b.next()
			if slices.Contains(b.timedOut, r) {
				b.fail(k.manager.ExplainNoLeader(leader.ErrNoLeader))
				continue
			}
			left := time.Duration(b.began.Add(topics.LeaderReadTimeout) - k.manager.Elapsed())
			ctx, cancel := context.WithTimeoutCause(k.manager.Context(), left, leader.ErrNoLeader)
			if k.readNext(ctx, b); status.CodeOf(b.Keys[b.Read-1].Err) == status.Unavailable {
				b.timedOut = append(b.timedOut, r)
			}
			cancel()
			b.began = k.manager.Elapsed()
		}
		b.Done()
	}, func() {
		for b.Read < len(b.Keys) {
			b.fail(rpc.ErrClosed)
		}
		b.Done()
	})
}

// readNext blocks until at least one more key has a result or an error.
func (k *Store) readNext(ctx context.Context, b *ReadBatch) {
	before, r := b.Read, b.next()
	readFromFollower := func() bool { return b.By == topics.Stale && k.readStale(ctx, r, b) }
	if readFromFollower() {
		return
	}
	err := rpc.ReadKey.OnLeader(ctx, k.rpc, rpc.LeaderCall[*peerpb.ReadKeyRequest, *peerpb.KeyValue]{
		Range: r,
		Local: func(ctx context.Context) (bool, error) {
			err := k.readLocal(ctx, r, b)
			return b.Read > before, err
		},
		Request: func() *peerpb.ReadKeyRequest {
			return &peerpb.ReadKeyRequest{
				Topic: topicIDBytes(r), Range: uint64(r.ID()), Key: b.Keys[b.Read].Key, Version: b.version.String(), By: uint32(b.By),
			}
		},
		Response: func(_ context.Context, res *peerpb.KeyValue) error {
			v := valueFromPB(res)
			b.add(new(v.state()))
			return nil
		},
		Retry: rpc.RetryTransient,
		Resolve: func() (rpc.Range, error) {
			if err := refresh(b.topic); err != nil {
				return nil, err
			}
			if r = b.next(); readFromFollower() {
				return nil, nil
			}
			return r, nil
		},
	})
	if b.Read == before {
		b.fail(err)
	}
}

// readLocal reads the batch's next keys from a range that this broker leads. If it reads none and returns no
// error, the caller must retry, for example because leadership has moved.
func (k *Store) readLocal(ctx context.Context, r *topics.Range, b *ReadBatch) error {
	part, err := r.LockForRead(ctx)
	if part == nil || err != nil {
		return err
	}
	read, bytes := b.Read, b.bytes
	f := k.lookUp(r, b)
	r.CountRequests(max(b.Read-read, 1))
	lead := r.Leader().ExpiryLead()
	switch {
	case b.By == topics.Stale:
		// The index holds committed writes only, so a leader that has lost its majority can still use it.
		part.FlushAndUnlock()
		if f.Tick {
			b.add(&cache.Value{}) // expired by this broker's clock
			return nil
		}
	case f.Tick && b.Read == read:
		return r.TickAndWait(ctx, part.FlushAndUnlock)
	default:
		if current, err := r.ConfirmReadAndUnlock(ctx, part, b.By); !current || err != nil {
			b.Read, b.bytes = read, bytes
			return err
		}
	}
	if !f.Found || f.Tick {
		return nil
	}
	key := b.Keys[b.Read].Key
	v, err := k.values.valueAt(ctx, r, key, f.Place)
	if errors.Is(err, logreader.ErrCompacted) {
		return nil
	}
	if err == nil {
		if v.Found && b.version.Epoch == 0 {
			k.values.PutCached(b.topic, key, &v)
		}
		v.Expiry = lead.FromLog(v.Expiry)
		b.add(&v)
	}
	return err
}

// readStale reads the next key from the local follower index. It returns false if that is not possible.
func (k *Store) readStale(ctx context.Context, r *topics.Range, b *ReadBatch) bool {
	v := KeyValue{Key: b.Keys[b.Read].Key, Found: true}
	f, counts, ok := r.FindStale(v.Key, b.version)
	switch {
	case !ok:
		return false
	case f.Tick || !f.Found && !counts:
		// The key has expired (f.Tick), or it does not exist and is not a counter.
		b.add(&cache.Value{})
		return true
	case counts:
		b.add(&cache.Value{Found: f.Found, Version: f.Version, Sum: f.Sum, Expiry: f.Expiry})
		return true
	}
	size, err := k.values.admitDiskRead(ctx, r)
	if err != nil {
		return false
	}
	defer k.values.diskReads.Release(size)
	list, err := r.BatchAt(f.Place)
	if err != nil {
		return false
	}
	defer list.Release()
	if v.read(list, f.Place) != nil {
		return false
	}
	b.add(new(v.state()))
	return true
}
