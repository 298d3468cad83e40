package api

import (
	"context"
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/kv/optimistic"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// The limits of a transaction. Each key that it reads or watches is one operation, and so is each key that it changes.
const (
	MaxAtomicOps   = leader.MaxAtomicOps
	MaxAtomicBytes = leader.MaxAtomicBytes
)

// The errors of a transaction that had no effect.
var (
	ErrWatchFailed = optimistic.ErrWatchFailed
	ErrCrossSlot   = optimistic.ErrCrossSlot
)

// Aliases for the types of Redis transactions, so that servers need not import the package that defines them.
type (
	// RedisTransaction is a unit of Redis commands that commits atomically, such as a MULTI/EXEC block or a script.
	RedisTransaction = optimistic.Transaction
	// RedisView is the database as one run of a transaction sees it.
	RedisView = optimistic.View
	// RedisTxnKey is a key that a transaction declares in advance.
	RedisTxnKey = optimistic.DeclaredKey
	// RedisWatch is a key that must not change before a transaction commits.
	RedisWatch = optimistic.Watch
)

// KeyExists is a KeyChange for RedisView.Apply that only sets Existed in the outcome. Conditional writes such as MSETNX
// use it to test their condition, so it requires write permission.
const KeyExists = leader.KeyCheck

// AtomicSize returns the number of bytes that a write of key and value counts against MaxAtomicBytes.
func AtomicSize(key, value []byte) int { return leader.AtomicSize(key, value) }

// IsSnapshot reports whether consecutive keys of a ReadBatch were all read at the same instant.
func IsSnapshot(keys []KeyLookup) bool { return kv.IsSnapshot(keys) }

// IsAtomic reports whether several keys of a topic can be read and written atomically.
func (r *Redis) IsAtomic(topic string) bool { return r.store.txns.IsAtomic(topic) }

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
	for i := range keys {
		if err := r.AddKey(ctx, &KeyRequest{}, &keys[i], &KeyWrite{Change: KeyGet}, false); err != nil {
			return nil, err
		}
		if err := optimistic.CheckWatch(&keys[0], &keys[i]); err != nil {
			return nil, err
		}
	}
	if err := r.AdmitTxn(ctx, &RedisTransaction{Reads: true}); err != nil {
		return nil, err
	}
	watches, err := r.store.txns.Watch(ctx, keys)
	for i := range watches {
		r.s.meter.CountRead(len(watches[i].Key))
	}
	if err != nil {
		return nil, err
	}
	return watches, nil
}

// AdmitTxn waits until the client's rate quotas allow the transaction, or returns an error. RunTxn charges the commands
// to the quotas after they have run.
func (r *Redis) AdmitTxn(ctx context.Context, t *RedisTransaction) error {
	var err error
	if t.Reads {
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
	if r.delegated != nil {
		return r.delegated.run(ctx, t)
	}
	return r.store.txns.Run(ctx, txnClient{r}, t)
}

// txnClient implements optimistic.Client with the permissions and quotas of a session.
type txnClient struct{ r *Redis }

func (c txnClient) Authorize(at *RedisKey, w *KeyWrite, anyType bool) error {
	return c.r.authorizeOp(at, w, anyType)
}

func (c txnClient) AuthorizePublish() error { return c.r.authorize(RedisWrite, c.r.Topics.Messages) }

func (c txnClient) Publish(channel, text []byte, done *sync.WaitGroup) {
	c.r.Publish(channel, text, func(_ AppendResult, err error) {
		if err != nil && !errors.Is(err, context.Canceled) {
			c.r.store.log.Warn("redis message was lost after its transaction committed", "error", err)
		}
		done.Done()
	})
}

func (c txnClient) HasQuota() bool { return c.r.s.HasQuota() }

func (c txnClient) ReserveStorage(ctx context.Context, bytes int) error {
	return c.r.s.meter.ReserveTransaction(ctx, bytes)
}

func (c txnClient) Charge(u optimistic.Usage) {
	c.r.s.meter.CountRead(u.ReadBytes)
	c.r.s.meter.CountRates(u.Records, u.WrittenBytes)
}
