package api

import (
	"context"
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// A Redis transaction or script runs on the broker that the client is connected to, against a RedisView of the keys.
// Its writes are then sent to the range's leader as one atomic group, together with the versions of the keys that it
// has read. If one of those keys has changed, the transaction runs again (redisround.go). Transactions that use the
// same key wait in a queue, called a lane, and share one atomic group (redislane.go). Decision 051 gives the reasons.

// The limits of a transaction. Each key that it reads or watches is one operation, and so is each key that it changes.
const (
	MaxAtomicOps   = leader.MaxAtomicOps
	MaxAtomicBytes = leader.MaxAtomicBytes
)

// The errors of a transaction that had no effect.
var (
	ErrWatchFailed = status.New(status.ConditionFailed, "a watched key has changed")
	ErrCrossSlot   = sentinel.New(status.NotAtomic, "the keys are in different topics, or in a topic that may have several ranges")
	ErrTxnTooLarge = status.New(status.BatchTooLarge,
		"a transaction or script can read and change at most %d keys in total, and write %d bytes", MaxAtomicOps, MaxAtomicBytes)
)

// RedisTransaction is a unit of Redis commands that commits atomically, such as a MULTI/EXEC block or a script.
type RedisTransaction struct {
	// Keys lists the keys that are known in advance. Run may use others too.
	Keys    []RedisTxnKey
	Watches []RedisWatch
	// Reads is set if Run may return stored data. Writes is set if Run may change keys or publish messages.
	Reads, Writes bool
	// IgnoresStreams is set if Run only reads, and treats a stream like a missing key.
	IgnoresStreams bool
	// Run executes the commands. It may be called several times and from other goroutines, and must have no effect
	// except through the view. If it returns an error, its changes are discarded.
	Run func(*RedisView) error

	view RedisView
	err  error
	// wake is used while the transaction waits in a lane. It receives true if the transaction's goroutine must run the
	// lane's next round, and false once another goroutine has finished the transaction.
	wake      chan bool
	laneKeys  []laneKey
	published sync.WaitGroup
}

// RedisTxnKey is a key of a transaction. Blind is set if the transaction only overwrites it.
type RedisTxnKey struct {
	RedisKey
	Blind bool
}

// RedisWatch is a key that must not change before a transaction commits.
type RedisWatch struct {
	RedisKey
	check KeyWrite
}

// AtomicSize returns the number of bytes that a write of key and value counts against MaxAtomicBytes.
func AtomicSize(key, value []byte) int { return leader.AtomicSize(key, value) }

// IsSnapshot reports whether consecutive keys of a ReadBatch were all read at the same instant.
func IsSnapshot(keys []KeyLookup) bool { return kv.IsSnapshot(keys) }

// CheckTxnLevel returns a not_supported error if the cluster's feature level is too low for Redis transactions.
func (r *Redis) CheckTxnLevel() error {
	return r.s.backend.RequireFeature(feature.AtomicKeys, "a Redis transaction or script")
}

// IsAtomic reports whether several keys of a topic can be read and written atomically. That depends on the topic's
// settings and not just on its present ranges, so that a program does not begin to fail when load splits the topic.
func (r *Redis) IsAtomic(topic string) bool {
	t, err := r.s.backend.Topic(topic)
	return err == nil && t.Settings.MaxRanges == 1 && t.ActiveRanges() == 1 && r.CheckTxnLevel() == nil
}

// AuthorizeScripts returns nil if the client may run and manage scripts. It records a rejection in the audit log.
func (r *Redis) AuthorizeScripts(ctx context.Context) error {
	if s, topic := r.s, r.Topics.Strings; !s.isUnrestricted() && (s.login.Scope != nil || !s.who.Allows(acl.Script, topic)) {
		return s.login.Audit(acl.Script.String(), topic, status.New(status.NotPermitted,
			"%s does not have permission to run scripts, which needs the rule script:%s", s.who.Name, RedisStringTopic))
	}
	return r.prepare(ctx, r.Topics.Strings)
}

// AuthorizePublish returns nil if the client may publish messages. Unlike Admit, it does not apply the quota.
func (r *Redis) AuthorizePublish(ctx context.Context) error {
	if err := r.authorize(RedisWrite, r.Topics.Messages); err != nil {
		return err
	}
	return r.prepare(ctx, r.Topics.Messages)
}

// WatchKeys implements WATCH. It returns the current versions of string keys, which a later transaction checks when it
// commits. The result refers to the keys' bytes, so the caller must not reuse them.
func (r *Redis) WatchKeys(ctx context.Context, keys []RedisKey) ([]RedisWatch, error) {
	watches := make([]RedisWatch, len(keys))
	for i := range keys {
		if err := r.AddKey(ctx, &KeyRequest{}, &keys[i], &KeyWrite{Change: KeyGet}, false); err != nil {
			return nil, err
		}
		if keys[i].Strings == "" {
			return nil, errWatchStream
		}
		if keys[i].Strings != keys[0].Strings {
			return nil, ErrCrossSlot
		}
		watches[i] = RedisWatch{keys[i], KeyWrite{Topic: keys[i].Strings, Key: keys[i].Key, Change: leader.KeyCheck}}
	}
	if err := r.AdmitTxn(ctx, &RedisTransaction{Reads: true}); err != nil {
		return nil, err
	}
	rd, ops := newRound(ctx, r), make([]KeyWrite, len(keys))
	if err := rd.bind(&keys[0]); err != nil {
		return nil, err
	}
	for i := range keys {
		ops[i] = watches[i].check
		rd.entry(keys[i].Key)
	}
	if err := rd.findStreams(rd.entries); err != nil {
		return nil, err
	}
	for i, out := range rd.write(ops, false) {
		if out.Err != nil {
			return nil, out.Err
		}
		if e := rd.entry(keys[i].Key); e.stream {
			return nil, errWatchStream
		}
		r.s.meter.CountRead(len(keys[i].Key))
		watches[i].check.IfAbsent, watches[i].check.IfVersion = !out.Found, out.Version.String()
	}
	return watches, nil
}

var errWatchStream = status.New(status.InvalidArgument, "WATCH is not supported for streams")

// AdmitTxn waits until the client's rate quotas allow the transaction, or returns an error. RunTxn charges the commands
// to the quotas after they have run.
func (r *Redis) AdmitTxn(ctx context.Context, t *RedisTransaction) error {
	err := r.CheckTxnLevel()
	if err == nil && t.Reads {
		err = r.admit(ctx, Read)
	}
	if err == nil && t.Writes {
		err = r.admit(ctx, Free) // the storage quota is checked before the commit, when the size is known
	}
	return err
}

// RunTxn runs a transaction that has passed AdmitTxn, and blocks until it is committed and its messages are published.
// If RunTxn fails, the transaction had no effect, unless the error code means that the outcome is unknown.
func (r *Redis) RunTxn(ctx context.Context, t *RedisTransaction) error {
	t.view = RedisView{r: r, txn: t}
	if err := t.view.declare(); err != nil {
		return err
	}
	if t.Writes && len(t.Keys) > 0 && len(t.Watches) == 0 {
		r.store.lanes.run(ctx, t)
	} else {
		runRound(ctx, []*RedisTransaction{t})
	}
	// The commands that have run are charged even without a commit, like a conditional write whose condition fails.
	r.s.meter.CountRead(t.view.used.readBytes)
	r.s.meter.CountRates(t.view.used.records, t.view.used.writtenBytes)
	t.published.Wait()
	return t.err
}

// finish starts publishing the messages of a committed transaction.
func (t *RedisTransaction) finish() {
	v := &t.view
	for _, m := range v.messages {
		t.published.Add(1)
		v.r.Publish(m.channel, m.text, func(_ AppendResult, err error) {
			if err != nil && !errors.Is(err, context.Canceled) {
				v.r.store.log.Warn("redis message was lost after its transaction committed", "error", err)
			}
			t.published.Done()
		})
	}
}
