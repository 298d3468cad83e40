package leader

import (
	"bytes"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
)

// draft is a log batch that is being built from key operations, such as puts and deletes.
type draft struct {
	builder  *batch.Builder
	fields   batch.Producer
	outcomes []KeyOutcome
	// records and values hold the deduplication data and the resulting key state of each record in the batch.
	// The key index does not include these records yet, so later operations of the batch look here first.
	records []producers.Record
	values  []draftValue
	// filter is a one-hash Bloom filter of the keys in the batch. It lets most lookups skip the linear search.
	filter [filterBits / 64]uint64
	// tick is set if an operation found a key whose expiry has passed on the wall clock but is later than the
	// newest append time in the log. A record with the current time must then commit before the result is
	// reported, so that all replicas agree that the key has expired.
	tick bool
	// cache is set if the batch writes a value that should be added to the value cache. Short results of
	// increments are not cached, because they are stored in the key index itself.
	cache bool
	// read holds the previous values of the keys that the batch's operations have read. It is used only if the
	// topic acknowledges writes before they commit, so that a write that is rolled back can be retried without
	// a disk read.
	read []Load
	// broken is set if a record of an atomic group could not be added, so that the batch must not be appended.
	broken error
	// The remaining fields are scratch space, reused for each record to avoid allocations.
	now, cached cache.Value
	delta       []byte
	headers     [1]record.Header
}

const filterBits = 8 * MaxKeyOps

type draftValue struct {
	key []byte
	cache.Value
}

// tryKeyOps executes an append that consists of key operations, such as puts and deletes. It evaluates as many
// of them as it can, in order and against the log including its uncommitted records, and appends the resulting
// records as one batch.
func (r *Leader) tryKeyOps(a *Append, at ident.Timestamp) bool {
	byID, answered := r.deduplicateKeyOps(a, at)
	if answered {
		return true
	}
	d, options := &r.keys.scratch, batch.Options{}
	if byID {
		d.fields, options.Producer = producers.KeyWriteFields(a.Ops[0].ID), &d.fields
	} else if a.sequenced != nil {
		d.fields, options.Producer = a.sequenced.fields, &d.fields
	}
	d.builder = batch.Acquire(options)
	defer d.reset()
	r.draftOps(d, a, at)
	for i := range d.outcomes {
		d.outcomes[i].Expiry = r.clock.Lead().FromLog(d.outcomes[i].Expiry)
	}
	p := pending{a: *a, at: at, res: Result{Keys: d.outcomes}, read: d.read}
	switch {
	case d.broken != nil:
		return r.handleAppendError(a, d.broken)
	case len(d.outcomes) == 0:
		p.a.Loads, p.load = r.missingValues(a), true
		r.completeAfterCommit(p, ruleNone)
		return true
	case len(d.records) == 0:
		err := r.completeRead(p, d.tick, at)
		return err == nil || r.handleAppendError(a, err)
	}
	p.a.Batch, p.cache = d.builder.Finish(), r.keys.Cache.Index != nil && d.cache
	base, err := r.appendToLog(p.a.Batch, len(d.records), at, p)
	if err != nil {
		return r.handleAppendError(a, err)
	}
	switch {
	case r.producers == nil:
	case byID:
		r.producers.RememberKeyWrite(a.Ops[0].ID, producers.Place{Epoch: r.log.Epoch(), Offset: base, AppendTime: at, Sum: d.records[0].Sum})
	case a.sequenced != nil:
		d.fields.First = d.records[0].Sequence
		r.recordSequences(&d.fields, d.records, base, at)
	}
	r.afterAppend(a, at)
	return true
}

func (d *draft) reset() {
	d.builder.Release()
	clear(d.values)
	*d = draft{records: d.records[:0], values: d.values[:0], delta: d.delta, headers: d.headers}
}

// draftOps evaluates the append's key operations and adds their records to the batch being built. It stops at
// an operation that belongs to another range, needs a value from disk, does not fit into the batch, or must wait
// for a claim.
func (r *Leader) draftOps(d *draft, a *Append, at ident.Timestamp) {
	first := keyindex.Version{Epoch: r.log.Epoch(), Offset: r.log.Tail().End}
	isCounter, maxBytes := r.keys.Counter.Index != nil, int(r.cfg.Env.Topic().Settings.MaxValueBytes)
	full, returned := r.cfg.Env.RoomForKeys(), 0
	d.outcomes = make([]KeyOutcome, 0, len(a.Ops))
	for i := 0; i < len(a.Ops) && returned < MaxReturnedBytes; i = len(d.outcomes) {
		w, out := &a.Ops[i], &d.outcomes[:i+1][i]
		if w.startsGroup() {
			if !r.draftGroup(d, a, at) {
				return
			}
			continue
		}
		if len(r.keys.claims) > 0 && r.isClaimed(a, a.Ops[i:i+1]) {
			return
		}
		if i%keyindex.PrefetchKeys == 0 && !w.IsBlind() {
			r.keys.Prefetch(len(a.Ops)-i, func(n int) []byte { return a.Ops[i+n].Key })
		}
		position := keyspace.PositionOf(w.Key)
		if d.now = (cache.Value{}); !r.cfg.KeyRange.Contains(position) || !w.IsBlind() && !r.readKey(d, a, w, position, at) {
			return
		}
		next, write := r.inLogTime(w).Apply(&d.now, isCounter, at, maxBytes, out)
		switch {
		case !write:
		case len(d.records) > 0 && d.builder.Size()+out.Stored > KeyedBatchBytes:
			return
		case full != nil && r.keys.needsMemory(w.Key, !next.Found):
			*out = KeyOutcome{Err: full}
		case w.DryRun:
			*out = KeyOutcome{}
		default:
			next.Version = keyindex.Version{Epoch: first.Epoch, Offset: first.Offset + ident.Offset(len(d.records))}
			out.Version = next.Version
			if err := d.add(w, &next, isCounter, producers.Record{Sequence: d.fields.First + uint64(i), Position: position, Sum: next.Sum}); err != nil {
				*out = KeyOutcome{Err: InvalidBatch(err)}
			}
		}
		d.outcomes, returned = d.outcomes[:i+1], returned+len(out.Bytes)
	}
}

// add adds a record that sets the operation's key to the given state. A counter's delta record also carries the
// expiry and the resulting sum, so the last record fully describes the counter.
func (d *draft) add(w *KeyWrite, next *cache.Value, isCounter bool, id producers.Record) error {
	rec := batch.Record{Kind: batch.Value, Key: w.Key, Value: next.Bytes, Time: next.Written, Expiry: next.Expiry}
	if rec.Key == nil {
		rec.Key = []byte{} // an empty key arrives from a peer as nil, which would mean a record without a key
	}
	switch {
	case !next.Found:
		rec.Kind = batch.Tombstone
	case isCounter:
		d.delta, d.headers[0] = counter.AppendNumber(d.delta[:0], w.Delta), producers.SumHeader(d.headers[0].Value[:0], next.Sum)
		rec.Kind, rec.Value, rec.Headers = batch.Delta, d.delta, d.headers[:]
	}
	if d.fields.First != 0 {
		rec.Sequence = id.Sequence
	}
	if err := d.builder.Add(&rec); err != nil {
		return err
	}
	d.cache = d.cache || !w.Uncached && (w.Change != KeyIncrement || len(next.Bytes) > cache.MaxShort)
	d.filter[id.Position%filterBits/64] |= 1 << (id.Position % 64)
	d.records, d.values = append(d.records, id), append(d.values, draftValue{w.Key, *next})
	return nil
}

// readKey looks up the current state of the operation's key and stores it in d.now. The lookup includes
// uncommitted records and those already in the batch being built, so that each operation sees all earlier
// writes (K7). It returns false if the value must first be read from disk.
func (r *Leader) readKey(d *draft, a *Append, w *KeyWrite, position ident.Position, at ident.Timestamp) bool {
	for i := len(d.records) - 1; i >= 0 && d.filter[position%filterBits/64]&(1<<(position%64)) != 0; i-- {
		if v := &d.values[i]; d.records[i].Position == position && bytes.Equal(v.key, w.Key) {
			if v.Found {
				d.now = v.Value
			}
			if w.Change == KeyGet || w.ReturnOld {
				d.now.Bytes = bytes.Clone(d.now.Bytes) // the bytes belong to another operation, which may complete first
			}
			return true
		}
	}
	if r.keys.Counter.Index != nil {
		sum := r.keys.Counter.LatestSum(w.Key, at)
		if r.breaks(ruleSumAppended) {
			sum = r.keys.Counter.Get(w.Key)
		}
		d.now = cache.Value{Found: sum.Found, Version: sum.Version, Sum: sum.Sum, Expiry: sum.Expiry}
		d.tick = d.tick || !sum.Found && r.keys.Counter.LatestSum(w.Key, 0).Found
		return true
	}
	now := r.RetainedKeys().Cache.Evaluate(w.Key, cache.Condition{Exists: true}, at)
	if r.breaks(ruleKeyAppended) && !w.needsValue() {
		now = checkCommitted(r.keys, w.Key, at)
	}
	d.now, d.tick = cache.Value{Found: now.Holds, Version: now.Current, Expiry: now.Expiry}, d.tick || now.Tick
	if !now.Holds || !w.needsValue() {
		return true
	}
	found := r.findValue(a, w.Key, &cache.Item{Place: now.Place, Short: now.Short}, &d.now)
	if found && now.Short == 0 && w.Change != KeyGet && r.cfg.Env.Topic().Settings.Ack == catalog.AckPrimary {
		d.read = append(d.read, Load{Key: bytes.Clone(w.Key), Version: now.Current, Place: now.Place, Value: d.now})
	}
	return found
}
