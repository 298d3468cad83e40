package leader

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// KeyChange is the operation of a KeyWrite.
type KeyChange uint8

// The operations. KeyPut applies only to caches, and KeyAdd only to counters.
const (
	KeyPut KeyChange = iota
	KeyDelete
	KeyAdd
	// KeyTouch changes only the key's expiry.
	KeyTouch
)

// KeyWrite is a write to one key of a cache or counter topic.
type KeyWrite struct {
	Topic  string
	Key    []byte
	Change KeyChange
	// Value is the value to put.
	Value []byte
	// TTL is the key's time to live. Zero means no expiry, except that an add keeps the counter's existing
	// expiry. With KeepTTL, an existing key keeps its expiry and TTL applies only to a new key.
	TTL     time.Duration
	KeepTTL bool
	// TTLMicros, if positive, replaces a TTL that does not fit into a time.Duration. TTL must be set too,
	// for nodes of an older release.
	TTLMicros int64
	// IfAbsent and IfVersion make a put or delete conditional on the key having no value, or having this
	// version. At most one may be set.
	IfAbsent  bool
	IfVersion string
	// Delta is the amount to add.
	Delta int64
	// Number, if not nil, holds the producer fields that deduplicate retries. Its Prev equals its Floor,
	// because key writes are not ordered relative to each other.
	Number *batch.Producer
	// ID is the digest of the write's message ID, or zero. Set it with Identify.
	ID producers.MessageID
}

// Identify gives the write a message ID: within the duplicate window, a later write with the same key,
// kind of change and ID changes nothing and returns the result of this one. Key and Change must be set.
//
// Nodes below producers.Level deduplicate only by producer, so the write also gets a producer of its
// own in Number, unless the caller has chosen one. At that level the leader does not store it.
func (w *KeyWrite) Identify(id []byte) error {
	if len(id) > producers.MaxMessageIDBytes {
		return status.New(status.InvalidArgument, "a message ID must have at most %d bytes, got %d", producers.MaxMessageIDBytes, len(id))
	}
	w.ID = producers.KeyWriteID(id, w.Key, uint8(w.Change))
	if w.Number == nil {
		w.Number = NumberOf(producers.RandomID(w.ID), 1, 1, 0)
	}
	return nil
}

func (w *KeyWrite) hasID() bool { return w.ID != producers.MessageID{} && w.Number != nil }

// Check returns an error if the write is invalid for a topic with this type and these settings.
func (w *KeyWrite) Check(typ catalog.TopicType, settings *catalog.Settings) error {
	conditional, counts := w.IfAbsent || w.IfVersion != "", typ == catalog.Counter
	switch {
	case typ == catalog.Log, w.Change == KeyAdd && !counts, w.Change == KeyPut && counts:
		return status.New(status.WrongTopicType, "topic %q is a %v topic, which does not support this operation", w.Topic, typ)
	case len(w.Key) > record.MaxKey:
		return status.New(status.RecordTooLarge, "key must be at most %d bytes, got %d", record.MaxKey, len(w.Key))
	case uint64(len(w.Value)) > settings.MaxValueBytes:
		return status.New(status.RecordTooLarge, "value must be at most %d bytes, got %d", settings.MaxValueBytes, len(w.Value))
	case w.TTL < 0:
		return status.New(status.InvalidArgument, "TTL must not be negative, got %v", w.TTL)
	case w.IfAbsent && w.IfVersion != "":
		return status.New(status.InvalidArgument, "a write cannot have both an if-absent and an if-version condition")
	case w.Change == KeyDelete && (w.TTL > 0 || w.KeepTTL):
		return status.New(status.InvalidArgument, "a delete cannot set or keep a TTL")
	case w.Change == KeyTouch && (w.IfAbsent || w.KeepTTL):
		return status.New(status.InvalidArgument,
			"a touch sets a new TTL on an existing key and cannot be combined with if-absent or keep-TTL")
	case counts && conditional:
		return status.New(status.InvalidArgument, "counter updates cannot be conditional")
	}
	_, err := ParseVersion(w.IfVersion)
	return err
}

// NeedsLevel2 describes the feature of the write that requires feature level 2, or returns "" if there is none.
func (w *KeyWrite) NeedsLevel2(typ catalog.TopicType) string {
	switch {
	case w.KeepTTL:
		return "keeping a key's TTL"
	case typ == catalog.Counter && w.Change == KeyDelete:
		return "deleting a counter"
	case typ == catalog.Counter && (w.Change == KeyTouch || w.TTL > 0):
		return "setting a TTL on a counter"
	}
	return ""
}

// Append returns the Append for a write that has passed Check. It copies w and w.Number.
func (w *KeyWrite) Append(began quorum.Instant, done func(Result, error)) Append {
	at := keyspace.PositionOf(w.Key)
	a := Append{Span: keyspace.KeyRange{First: at, Last: at}, Located: true, Records: 1, Began: began, Done: done}
	if w.Number == nil {
		a.Write = new(*w)
		return a
	}
	a.sequenced = w.sequenced(at)
	a.Write = &a.sequenced.write
	return a
}

// lastExpiry is the end of the year 9999, the latest time that RFC 3339 can represent.
const lastExpiry = 253_402_300_799_999_000

// expiry returns when a key that is written at a time expires, or zero if it does not.
func (w *KeyWrite) expiry(at ident.Timestamp) ident.Timestamp {
	if w.TTL <= 0 {
		return 0
	}
	micros := w.TTLMicros
	if micros <= 0 {
		micros = int64((w.TTL-1)/time.Microsecond) + 1 // rounds up without overflowing
	}
	return min(at+ident.Timestamp(min(micros, lastExpiry)), lastExpiry)
}

// prepare builds the batch for a key write at log time at. If the write is rejected, answered is set and the
// response waits until the records it depends on are committed. With byID, the batch stores the write's message
// ID instead of its producer.
func (r *Leader) prepare(a *Append, byID bool, at ident.Timestamp) (res Result, answered bool, err error) {
	w := a.Write
	version, err := ParseVersion(w.IfVersion)
	if err != nil {
		return res, false, err
	}
	d, err := r.draft(w, version, at)
	if err != nil {
		return res, false, err
	}
	if d.rejection != nil {
		res.Version = d.current
		err = r.reject(a, res, d.rejection, at)
		return res, err == nil, err
	}
	fields := w.Number
	if byID {
		fields = new(producers.KeyWriteFields(w.ID))
	}
	if res.Sum = d.sum; a.sequenced != nil {
		d.record.Sequence = fields.First
		a.sequenced.records[0].Sum = d.sum
	}
	one := batch.Acquire(batch.Options{Producer: fields})
	defer one.Release()
	if err := one.Add(&d.record); err != nil {
		return res, false, InvalidBatch(err)
	}
	a.Batch = one.Finish()
	return res, false, nil
}

// reject fails the write once the records that its condition read are committed. A rejection reveals the key's
// state, so it must be linearizable like a read. Without a valid lease, reject first appends a time record,
// whose commit proves that this process was still the leader.
func (r *Leader) reject(a *Append, res Result, why error, at ident.Timestamp) error {
	if !r.log.Leased() && !r.breaks(ruleKeyRefusal) {
		if err := r.appendTimeRecord(at); err != nil {
			return err
		}
	}
	r.completeAfterCommit(pending{a: *a, res: res, err: why}, ruleKeyWait)
	return nil
}

// appendTimeRecord appends an empty control record that advances log time to at. A key counts as expired only
// once log time has reached its expiry, so that all replicas agree (K6).
func (r *Leader) appendTimeRecord(at ident.Timestamp) error {
	return r.appendControl(at, pending{a: r.internalAppend(func(error) {})}, &batch.Record{})
}

// Tick advances log time to the present by appending a control record, and calls done when that is committed or
// has failed.
func (r *Leader) Tick(done func(error)) error {
	return r.appendControl(r.now(), pending{a: r.internalAppend(done)}, &batch.Record{})
}
