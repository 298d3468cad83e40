// Package leader decides what the leader of a range decides: what is appended and in which
// order, what a retry is told, whether a condition holds, when a segment is succeeded, what a
// new leader has to know, and what may leave the log. It is pure. The broker drives it over
// its disk, its clock and the other nodes; the simulation of whole clusters drives the same
// code over its own.
//
// A Range is called under one lock, which is that of its Log as well. Each call says what has
// happened. Before the driver gives the lock back it does what Work says, and then, without the
// lock, tells what Answers has.
//
// What always holds (the names are those of the design's rules and invariants): no answer is
// given before the log that it rests on is committed (I13); what leaves the log again leaves
// all that was concluded from it; nothing is appended while a segment is being sealed (R4); and
// a leader appends nothing before it knows the producers and the keys of its range.
package leader

import (
	"errors"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/quorum"
)

// Log is the replication of the range, as a quorum.Range does it. Its driver adds the time.
type Log interface {
	State() quorum.State
	Epoch() ident.Epoch
	Tail() quorum.Tail
	Committed() (catalog.OpenSegment, quorum.Tail, bool)
	Own() ident.Offset
	Leased() bool
	Append(at ident.Timestamp, token uint64, b []byte) error
	Claim(quorum.View) error
	Roll() error
	Regrant() error
	HandOver(to catalog.Owner) error
	End() error
	Cancel()
	Resign()
}

// World is what a leader sees of its surroundings. Nothing here waits.
type World interface {
	// Topic is the topic as this process serves it.
	Topic() *catalog.Topic
	// Present is the range as the catalog has it at this moment, which Topic may not have yet; nil
	// if it is forgotten.
	Present() *catalog.Range
	// Now is the time of day, Elapsed a clock that goes on evenly and never runs back.
	Now() ident.Timestamp
	Elapsed() quorum.Instant
	// Alive says whether the process of a store is taken to be there.
	Alive(ident.StoreID) bool
	// Room says why so many bytes cannot be appended, if disks are full.
	Room(bytes int) error
	// RoomForKeys says why no new key can be taken, if there is no memory for it.
	RoomForKeys() error
	// Outdated says that a segment was opened with another durability than the topic has now.
	Outdated(ident.SegmentID) bool
	// Level is the one that all nodes have.
	Level() int
	// Refusal is why the store has refused the last append, Failure why it has stopped.
	Refusal() error
	Failure() error
	// Limit counts that something has hit a limit.
	Limit(name string)
	// Fault reports what never happens as long as all code is right.
	Fault(what string, err error)
}

// SegmentMaps know where in a segment each key has records, for logs with a key index.
type SegmentMaps interface {
	Begin(id ident.SegmentID, base ident.Offset)
	Append(id ident.SegmentID, b []byte) error
	Cut(id ident.SegmentID, from ident.Offset)
}

// Config is what a Range is made of.
type Config struct {
	Range    ident.RangeID
	KeyRange keyspace.KeyRange
	// Self is this store and this process. Alone: there is no other node.
	Self  catalog.Owner
	Alone bool
	World World
	// Maps may be nil.
	Maps SegmentMaps
	// Waiting bounds what waits for a leader or a segment, over all ranges of the process.
	Waiting *Budget
	// SnapshotBytes is after how many bytes of a segment what the range knows of producers is
	// written into it again. A large snapshot is written less often, see snapshotRatio.
	SnapshotBytes int64
	// SegmentBytes, if not 0, is the size at which a segment is rolled, whatever its topic says.
	SegmentBytes uint64
	// PieceBytes is about how much a compaction copies under one hold of the lock. Default CopyBytes.
	PieceBytes int

	broken rule
}

// Range is what one process is to a range that takes appends: its leader, or on the way to the
// one that is. What cannot be appended now waits in order: while there is no leader, while a
// segment is sealed, while the range is split or merged (then what waits goes to its children).
type Range struct {
	cfg Config
	log Log

	// open: appends are handed to the log as they come. Otherwise they wait.
	open    bool
	waiting []Append
	// pending are the appends that the log has, and what is answered when those before it are
	// committed; former are those of an earlier time as the leader.
	pending, former pendings
	pendingRoom     pendings // see addPending
	token           uint64
	// returned are those of waiting that the log had and gave back: they come first.
	returned int
	// whenIdle is to be done when nothing is pending any more.
	whenIdle func()

	first ident.Timestamp // when the open segment got its first records; 0 while it has none
	// end is behind the last batch that the log was handed. discards counts how often it has
	// moved back.
	end      ident.Offset
	discards int
	// producers is what the range knows of producers; nil until it is recovered from the log.
	producers *producers.State
	snapshot  snapshot
	// keys is the log read by key, if the topic is.
	keys *KeyIndex
	// ended has the keys of a range that was split or merged: only its children look at them.
	endedKeys *KeyIndex
	// inherited, if not zero, is the epoch in which producers and keys hold that came from the
	// parents. In a later one others have appended, and the log has to be read.
	inherited ident.Epoch
	// ungraced is the time up to which segments get no grace period, see SkipGrace.
	ungraced ident.Timestamp

	// reaching: the control plane is asked for before the segment is succeeded; why says for what.
	reaching bool
	why      Succession
	// ending gets the proposal that ends the range, if somebody ends it.
	ending func(quorum.Proposal)
	// ended is why the range takes no appends; ErrMoved after a split or merge.
	ended error
	// yield is until when another process may take the range over undisturbed.
	yield quorum.Instant

	work    Work
	answers []Answer
}

// New is a range of which this process has done nothing yet.
func New(cfg Config) *Range { return &Range{cfg: cfg} }

// Attach gives the range its log, before the first call that needs it.
func (r *Range) Attach(log Log) { r.log = log }

// ErrMoved: the range was split or merged. Its appends go to its children now.
var ErrMoved = errors.New("the range has moved")

// Times of those who wait for a leader.
const (
	// Retry is how long what waits is left alone before it is looked at again.
	Retry = 30 * time.Millisecond
	// Patience is how long an append waits for a leader, or for its replicas.
	Patience = 10 * time.Second
	// crowdedFor is how long a store that had no room leaves a range to the others.
	crowdedFor = 2 * time.Second
	// yieldFor is how long a leader that a quorum has left for another one lets that have the
	// range: it has to wait until the leases of the present one are over.
	yieldFor = 1500 * time.Millisecond
)

// Work is what a Range wants done. The driver does it before it gives the lock back, or begins
// it then if it takes time. Nothing of it calls the Log at once.
type Work struct {
	// Recover, if not zero, is the epoch for which a Recovery has to read the log; then Recovered
	// is called.
	Recover ident.Epoch
	// Reach: the control plane is to be reached, and Reached says whether it could.
	Reach bool
	// Refresh: the catalog may know more of the range than Topic does.
	Refresh bool
	// Retry: something waits, and Look is to be called in a while.
	Retry bool
	// Leave: another store of the open segment is to take the range.
	Leave bool
	// Changed: who waits for the range to become something else may look.
	Changed bool
	// Forward are appends for the leader, which is on another node, in their order.
	Forward []Forward
	// Again are appends that the log has dropped: Wait is called for each.
	Again []Append
}

// Forward is an append for another node.
type Forward struct {
	To ident.StoreID
	Append
}

// Work gives what is to be done, if there is anything.
func (r *Range) Work() (w Work, some bool) {
	w = r.work
	some = w.Recover != 0 || w.Reach || w.Refresh || w.Retry || w.Leave || w.Changed || len(w.Forward)+len(w.Again) > 0
	if some {
		r.work = Work{}
	}
	return w, some
}

// Answers gives what appends are to be told without the lock.
func (r *Range) Answers() []Answer {
	if len(r.pending) > 0 && r.cfg.World.Topic().Settings.Ack == catalog.AckPrimary {
		r.answerEarly()
	}
	answers := r.answers
	r.answers = nil
	return answers
}

// Serves says that this process is the leader and takes appends.
func (r *Range) Serves() bool { return r.open && r.log.State() == quorum.Serving }

// Ended is why the range takes no more appends, or nil.
func (r *Range) Ended() error { return r.ended }

// Waits says whether appends wait for a leader or a segment, and Busy whether anything has no
// answer yet.
func (r *Range) Waits() bool { return len(r.waiting) > 0 }

// Busy says whether anything has no answer yet.
func (r *Range) Busy() bool { return len(r.waiting)+len(r.pending) > 0 }

// Began is when the open segment got its first records; 0 while it has none.
func (r *Range) Began() ident.Timestamp { return r.first }

// Keys is the log read by key; nil if this process does not lead the range, or its topic is not
// read by key.
func (r *Range) Keys() *KeyIndex { return r.keys }

// now is the time of the next append: that of the log does not run back.
func (r *Range) now() ident.Timestamp { return max(r.cfg.World.Now(), r.log.Tail().LastTime) }

// known is the range as the topic has it, or what is left of one that is forgotten.
func (r *Range) known() *catalog.Range {
	if cr, ok := r.cfg.World.Topic().Range(r.cfg.Range); ok {
		return cr
	}
	return &catalog.Range{ID: r.cfg.Range, KeyRange: r.cfg.KeyRange}
}
