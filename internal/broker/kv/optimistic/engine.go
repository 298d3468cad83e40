// Package optimistic runs Redis transactions and scripts with optimistic concurrency control.
//
// A transaction runs on any broker, against a View of the keys. Its writes are then
// sent to the range's leader as one atomic group, together with the versions of the keys that it has read. If one of
// those keys has changed, the transaction runs again (round.go). Transactions that use the same key wait in a queue,
// called a lane, and share one atomic group (lanes.go). Decision 051 gives the reasons.
//
// The package has no rules of its own for permissions and quotas. Each transaction comes with a Client that applies them.
package optimistic

import (
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// The errors of a transaction that had no effect. Each key that it reads or watches counts as one operation, and so
// does each key that it changes.
var (
	ErrWatchFailed = status.New(status.ConditionFailed, "a watched key has changed")
	ErrCrossSlot   = sentinel.New(status.NotAtomic, "the keys are in different topics, or in a topic that may have several ranges")
	ErrTooLarge    = status.New(status.BatchTooLarge,
		"a transaction or script can read and change at most %d keys in total, and write %d bytes", leader.MaxAtomicOps, leader.MaxAtomicBytes)
)

// Store is the broker that holds the keys.
type Store interface {
	Topic(name string) (*catalog.Topic, error)
	ReadKeys(b *kv.ReadBatch) (finished bool)
	WriteKeys(batches ...*kv.WriteBatch)
	// Now returns the time by which keys expire.
	Now() ident.Timestamp
}

// Inspector determines the type of a key that has a record in the stream topic. stream is true if the key holds a
// stream. hidden is true instead if a string with the same key takes precedence over the stream.
type Inspector func(ctx context.Context, at *Location) (stream, hidden bool, err error)

// Client applies the permissions and quotas of the client that runs a transaction. Its methods may be called from the
// goroutine of another transaction, while the client's own goroutine waits in Engine.Run.
type Client interface {
	// Authorize returns nil if the client may apply w to a key. anyType is set if w also applies to a stream.
	Authorize(at *Location, w *leader.KeyWrite, anyType bool) error
	// AuthorizePublish returns nil if the client may publish messages.
	AuthorizePublish() error
	// Publish sends a message of a committed transaction, and calls done.Done when it has succeeded or failed.
	Publish(channel, text []byte, done *sync.WaitGroup)
	// HasQuota reports whether ReserveStorage must be called.
	HasQuota() bool
	// ReserveStorage charges the storage quota before a commit. An error fails the transaction.
	ReserveStorage(ctx context.Context, bytes int) error
	// Charge charges the rate quotas for the last run of a transaction.
	Charge(Usage)
}

// Location identifies where a Redis key is stored.
type Location struct {
	// Strings and Streams are the topics that hold the key if it has that type. One of them may be empty, which means
	// that the key cannot have that type.
	Strings, Streams string
	Key              []byte
}

// DeclaredKey is a key of a transaction. Blind is set if the transaction only overwrites it.
type DeclaredKey struct {
	Location
	Blind bool
}

// Transaction is a unit of Redis commands that commits atomically, such as a MULTI/EXEC block or a script.
type Transaction struct {
	// Keys lists the keys that are known in advance. Run may use others too.
	Keys    []DeclaredKey
	Watches []Watch
	// Reads is set if Run may return stored data. Writes is set if Run may change keys or publish messages.
	Reads, Writes bool
	// IgnoresStreams is set if Run only reads, and treats a stream like a missing key.
	IgnoresStreams bool
	// Run executes the commands. It may be called several times and from other goroutines, and must have no effect
	// except through the view. If it returns an error, its changes are discarded.
	Run func(*View) error

	view View
	err  error
	// wake is used while the transaction waits in a lane. It receives true if the transaction's goroutine must run the
	// lane's next round, and false once another goroutine has finished the transaction.
	wake      chan bool
	laneKeys  []laneKey
	published sync.WaitGroup
}

// ReadsAndWrites reports whether the transaction is expected to read keys before it commits a write.
func (t *Transaction) ReadsAndWrites() bool {
	return t.Writes && slices.ContainsFunc(t.Keys, func(k DeclaredKey) bool { return !k.Blind })
}

// finish starts publishing the messages of a committed transaction.
func (t *Transaction) finish() {
	for _, m := range t.view.messages {
		t.published.Add(1)
		t.view.client.Publish(m.channel, m.text, &t.published)
	}
}

// Engine runs the transactions of one broker. It is safe for concurrent use, and has no goroutine.
type Engine struct {
	store   Store
	inspect Inspector
	lanes   lanes
}

// New returns an Engine for the keys of store.
func New(store Store, inspect Inspector) *Engine {
	return &Engine{store: store, inspect: inspect, lanes: lanes{byKey: map[laneKey]laneRef{}}}
}

// IsAtomic reports whether several keys of a topic can be read and written atomically. That depends on the topic's
// settings and not just on its present ranges, so that a program does not begin to fail when load splits the topic.
func (e *Engine) IsAtomic(topic string) bool {
	t, err := e.store.Topic(topic)
	return err == nil && t.Settings.MaxRanges == 1 && t.ActiveRanges() == 1
}

// Run runs a transaction, and blocks until it is committed and its messages are published. If Run fails, the
// transaction had no effect, unless the error code means that the outcome is unknown.
func (e *Engine) Run(ctx context.Context, c Client, t *Transaction) error {
	t.view = View{engine: e, client: c, txn: t}
	if err := t.view.declare(); err != nil {
		return err
	}
	if t.Writes && len(t.Keys) > 0 && len(t.Watches) == 0 {
		e.lanes.run(ctx, e, t)
	} else {
		e.runRound(ctx, []*Transaction{t})
	}
	// The commands that have run are charged even without a commit, like a conditional write whose condition fails.
	c.Charge(t.view.used)
	t.published.Wait()
	return t.err
}
