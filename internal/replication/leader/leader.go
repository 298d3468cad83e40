// Package leader implements the decisions of a range's leader: ordering and deduplicating appends, checking
// conditions, rolling segments, recovering state after a failover, and compaction. It sits on top of package
// quorum, which replicates the batches. The package is deterministic and does no I/O.
//
// # The write path
//
// [Accept] validates a batch, and [Routes.Route] picks its range, splitting the batch if its keys span several.
// [Leader.Append] then deduplicates it, checks its condition and passes it to the [Log]; tryAppend describes
// these steps. When a quorum has the batch, [Leader.OnAppendResult] completes it. Writes to caches and counters
// take the same path as operations from which the leader builds the batch; see [KeyBatch].
//
// If the range cannot accept appends, they wait in a queue, in order. Leaders are elected on demand: a queued
// append makes this process either start an election or forward the append to the node that should lead. A new
// leader first rebuilds the producer state and the key index; see [Recovery].
//
// [Leader.Freeze] describes splits and merges, and [Compaction] describes compaction.
//
// # The driver
//
// A Leader and its Log share one lock. Before releasing it, the driver performs or starts the tasks returned by
// [Leader.Work] and collects [Leader.Completions]. It runs their callbacks after unlocking.
//
// # Invariants
//
// The numbers refer to docs/internals/rules.md.
//
//   - No response, not even a duplicate or a rejection, is sent before the
//     records that it depends on are committed (I13). A topic can opt out and
//     be acknowledged once the leader's own replica is durable.
//   - Truncating the log rolls back all state derived from the truncated records.
//   - Nothing is appended while a segment is being sealed (R4).
//   - A leader does not append until it has recovered its producers and keys.
package leader

import (
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/producers"
)

// Log is the replicated log of the range. Its methods correspond to those of quorum.Range, with the driver
// supplying the current time.
type Log interface {
	State() quorum.State
	Epoch() ident.Epoch
	Tail() quorum.Tail
	Committed() (catalog.OpenSegment, quorum.Tail, bool)
	LocalEnd() ident.Offset
	Leased() bool
	Append(at ident.Timestamp, token uint64, b []byte) error
	AppendWithPriority(at ident.Timestamp, token uint64, b []byte, p batch.Priority) error
	Overloaded(ahead int) bool
	AcquireLeadership(quorum.View) error
	Roll() error
	Regrant() error
	TransferLeadership(to catalog.Owner) error
	End() error
	Cancel()
	Resign()
}

// Env is a Leader's view of the broker. None of its methods may block.
type Env interface {
	// Topic returns the topic's catalog entry as this process has cached it.
	Topic() *catalog.Topic
	// Present returns the range's latest catalog entry, which may be newer than the one in Topic, or nil if the
	// catalog no longer has it.
	Present() *catalog.Range
	// Timeline returns the catalog's timeline.
	Timeline() uint64
	// Now returns the cluster time, and Elapsed the monotonic time.
	Now() ident.Timestamp
	Elapsed() quorum.Instant
	// Alive reports whether a store's process is considered alive.
	Alive(ident.StoreID) bool
	// Room returns an error if the disk's write queue has no capacity for an append of this size.
	Room(bytes int) error
	// RoomForKeys returns an error if there is no memory for a new key.
	RoomForKeys() error
	// RoomForEffects is like RoomForKeys, for the effects of committed transactions, which have a margin.
	RoomForEffects() error
	// KeyPressure returns what the range must do to relieve the key memory.
	KeyPressure() KeyPressure
	// Evicted counts evicted keys in the metrics. It may be called without the lock.
	Evicted(keys int)
	// Outdated reports whether a segment was opened with a durability setting other than the topic's current
	// one.
	Outdated(ident.SegmentID) bool
	// Refusal returns the error with which the local store rejected the last append. The Failure method returns
	// the error that stopped the store permanently.
	Refusal() error
	Failure() error
	// Limit counts a hit of the named limit in the metrics.
	Limit(name string)
	// Fault reports an internal error that indicates a bug.
	Fault(what string, err error)
}

// SegmentMaps maintains an index for each segment that maps every key to the offsets of its records. It is used
// for log topics that can be read by key.
type SegmentMaps interface {
	Begin(id ident.SegmentID, base ident.Offset)
	Append(id ident.SegmentID, b []byte) error
	Cut(id ident.SegmentID, from ident.Offset)
}

// Config configures a Leader.
type Config struct {
	Range    ident.RangeID
	KeyRange keyspace.KeyRange
	// Self identifies the local store and process. SingleNode is set if there are no other nodes.
	Self       catalog.Owner
	SingleNode bool
	Env        Env
	// Maps, Values, Disk and Gate may be nil.
	Maps   SegmentMaps
	Values Values
	Disk   Disk
	Gate   Gate
	// QueueBudget limits the bytes of queued appends. All ranges of the process share it.
	QueueBudget *Budget
	// SnapshotBytes is the number of bytes appended between two snapshots of the producer state. A large
	// snapshot is written less often; see snapshotRatio.
	SnapshotBytes int64

	broken rule
}

// Leader handles the appends to one active range in one process. It exists whether or not the process currently
// leads the range; if it does not, the Leader forwards appends or starts an election. Appends are queued in
// order while there is no leader, while a segment is being sealed, and during a split or merge, after which
// they move to the child ranges.
type Leader struct {
	cfg Config
	log Log

	// open is set while new appends go straight to the log. Otherwise they are queued.
	open  bool
	queue []Append
	// held is set while appends are queued because the Gate was closed.
	held bool
	// lastCommit is the result of LastCommit.
	lastCommit Position
	// pending holds the uncommitted appends, and the responses that must wait for them to commit. When this
	// process loses leadership, these entries move to the orphaned field until their outcome is known.
	pending, orphaned pendingQueue
	pendingBuf        pendingQueue // backing array of pending; see addPending
	token             uint64
	// returned is the number of appends at the front of the queue that are being retried because their segment
	// was sealed before they committed.
	returned int
	// onDrained, if not nil, is called when pending becomes empty.
	onDrained func()

	clock timeofday.LogClock
	first ident.Timestamp // time of the open segment's first append, or 0
	// The end field is the offset after the last batch passed to the log. The rollbacks field counts how often
	// a truncation has lowered that offset.
	end       ident.Offset
	rollbacks int
	// producers is the deduplication state. It is nil until it has been recovered.
	producers *producers.State
	snapshot  snapshot
	disk      diskState
	txns      txnState
	// keys is the key index, or nil if the topic has none or it has not been recovered.
	keys *KeyIndex
	// endedKeys is the final key index of a range that was split or merged. It is kept only so that the child
	// ranges can inherit it.
	endedKeys *KeyIndex
	// inherited is the epoch in which this range inherited its producer state and key index from its parent
	// ranges, or zero. In a later epoch another leader may have appended, so both must then be recovered from
	// the log.
	inherited ident.Epoch
	// skipGraceUntil lets compacted segments be deleted at once, instead of being kept for slow readers, if
	// their records were appended no later than this time; see SkipGrace.
	skipGraceUntil ident.Timestamp

	// probing is set while a segment roll waits for a check that the control plane is reachable. rollReason is
	// the reason for that roll.
	probing    bool
	rollReason RollReason
	// ending is the callback passed to Freeze, which receives the catalog proposal that seals the range's log.
	// It is non-nil only while the range is being frozen for a split or merge.
	ending func(quorum.Proposal)
	// ended is the reason why the range accepts no more appends. It is ErrMoved after a split or merge.
	ended error
	// yieldUntil is the time before which this process does not campaign, so that another can take over.
	yieldUntil quorum.Instant
	// nextElectionAt is the earliest time at which this process may start another election.
	nextElectionAt quorum.Instant

	work        Work
	completions []Completion
}

// New returns an idle Leader. Call Attach before using it.
func New(cfg Config) *Leader { return &Leader{cfg: cfg} }

// Attach sets the range's log. It must be called before any method that uses the log.
func (r *Leader) Attach(log Log) { r.log = log }

// ErrMoved means that the range was split or merged, and its appends must go to its children.
var ErrMoved = errors.New("the range was split or merged")

// Timeouts and intervals.
const (
	// RetryInterval is the time between attempts to dispatch queued appends, and the minimum time between elections.
	RetryInterval = 30 * time.Millisecond
	// AppendTimeout is how long an append waits for a leader or for a quorum.
	AppendTimeout = 10 * time.Second
	// diskFullBackoff is how long a leader whose disk was full waits before it campaigns again, so that another
	// store can take over.
	diskFullBackoff = 2 * time.Second
	// deposedBackoff is how long a former leader refrains from campaigning. Its successor needs that time,
	// because it must wait for the old leases to expire.
	deposedBackoff = 1500 * time.Millisecond
)

// Work lists the tasks that a Leader needs from its driver. The driver performs them before it releases the
// lock, or starts them in the background if they block. None of them calls the Log synchronously.
type Work struct {
	// Recover, if not zero, is a leader epoch for which the driver must rebuild the producer state and key
	// index from the log (see Recovery) and then call Recovered.
	Recover ident.Epoch
	// ProbeControlPlane asks the driver to check that the control plane is reachable and then call
	// OnControlPlaneProbe.
	ProbeControlPlane bool
	// Refresh asks the driver to reload the topic, because the cached entry may be stale.
	Refresh bool
	// Retry asks the driver to call OnRetryTimer after RetryInterval.
	Retry bool
	// Yield asks the driver to get another replica of the open segment to take over.
	Yield bool
	// StateChanged asks the driver to wake goroutines waiting for a state change.
	StateChanged bool
	// Forward lists appends to send, in order, to the leader on another node.
	Forward []Forward
	// Dropped lists appends that are certainly not in the log, because leadership changed before they
	// committed. The driver calls QueueForRetry for each.
	Dropped []Append
	// Load lists appends whose key operations need existing values from disk. The driver reads the values into
	// Append.Loads and resubmits each append, or rejects it if the read fails or the append has timed out.
	Load []Append
}

// Forward is an append to be sent to the node of store To.
type Forward struct {
	To ident.StoreID
	Append
}

// Work returns and clears the tasks that the Leader's caller must perform. The boolean result is false if there
// are none.
func (r *Leader) Work() (w Work, some bool) {
	w = r.work
	some = w.Recover != 0 || w.ProbeControlPlane || w.Refresh || w.Retry || w.Yield || w.StateChanged ||
		len(w.Forward)+len(w.Dropped)+len(w.Load) > 0
	if some {
		r.work = Work{}
	}
	return w, some
}

// Completions returns the finished appends. Run their callbacks after unlocking.
func (r *Leader) Completions() []Completion {
	if len(r.pending) > 0 && r.cfg.Env.Topic().Settings.Ack == catalog.AckPrimary {
		r.ackLocallyDurable()
	}
	answers := r.completions
	r.completions = nil
	return answers
}

// Serves reports whether this process is the leader and accepts appends.
func (r *Leader) Serves() bool { return r.open && r.log.State() == quorum.Serving }

// Ended returns the reason why the range accepts no more appends, or nil.
func (r *Leader) Ended() error { return r.ended }

// Busy reports whether any append is queued or waiting for its outcome.
func (r *Leader) Busy() bool { return len(r.queue)+len(r.pending)+len(r.orphaned) > 0 }

// Keys returns the key index, or nil if this process does not lead the range or the topic is not read by key.
func (r *Leader) Keys() *KeyIndex { return r.keys }

// cachedCatalogRange returns the range's entry in the cached topic, or a placeholder if the topic no longer
// lists it.
func (r *Leader) cachedCatalogRange() *catalog.Range {
	if cr, ok := r.cfg.Env.Topic().Range(r.cfg.Range); ok {
		return cr
	}
	return &catalog.Range{ID: r.cfg.Range, KeyRange: r.cfg.KeyRange}
}
