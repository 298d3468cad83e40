package quorum

import (
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Errors returned by Append and the other methods of Range.
var (
	// ErrNotLeader means that this process is not serving the range.
	ErrNotLeader = errors.New("not the leader of the range")
	// ErrFrozen means that the open segment is being sealed. The driver keeps the batch and retries it in the
	// next segment, after the earlier appends that did not commit.
	ErrFrozen = errors.New("the range has paused appends while its open segment is being sealed")
	// ErrOverloaded means that there are too many uncommitted bytes or pending reads.
	ErrOverloaded = errors.New("too many uncommitted bytes")
	// ErrDiskFull means that the only replica of the open segment is out of disk space.
	ErrDiskFull = errors.New("the disk is full")
	// ErrFailed means that the store has failed permanently.
	ErrFailed = errors.New("the store has failed")
)

// Ready is the work that a driver must do. Its slices are reused, and stay valid only until the next call of
// Range.Ready. The batches in them stay valid forever.
type Ready struct {
	Writes   []Write
	Messages []Message
	Loads    []Load
	Results  []Result
	Reads    []Read
	// Proposal is a command to submit to the catalog, if its Serial is not zero.
	Proposal Proposal
	// ReadCatalog asks for a linearizable read of the range's catalog entry.
	ReadCatalog bool
	// Changed is set if the leadership state has changed. State and Reason are then valid.
	Changed bool
	State   State
	Reason  StepDownReason
	// Challenged is set if a store rejects this leader because it has promised a higher epoch to a candidate.
	// If that candidate never became leader, the driver can call Regrant to get an epoch that the store
	// accepts.
	Challenged bool
	// QuorumLost is set if no quorum has responded to this leader for five seconds. The driver should then give
	// up leadership, provided that the control plane can still reach a quorum of the replicas (R1).
	QuorumLost bool
	// Incomplete lists sealed segments that some of their stores lack and that this range has stopped
	// replicating. They need background repair.
	Incomplete []ident.SegmentID
	// Faults lists segments whose local replica is damaged.
	Faults []ident.SegmentID
}

// Empty reports whether there is no work.
func (r *Ready) Empty() bool {
	return len(r.Writes)+len(r.Messages)+len(r.Loads)+len(r.Results)+len(r.Reads)+len(r.Incomplete)+len(r.Faults) == 0 &&
		r.Proposal.Serial == 0 && !r.ReadCatalog && !r.Changed && !r.Challenged && !r.QuorumLost
}

// WriteKind is the type of a Write.
type WriteKind uint8

// The kinds of writes.
const (
	// WriteCreate creates a segment.
	WriteCreate WriteKind = iota
	// WriteAppend appends a batch.
	WriteAppend
	// WriteTruncate discards the records at and after Tail.End.
	WriteTruncate
	// WriteSeal makes a segment immutable.
	WriteSeal
	// WritePromise persists the epoch below which this store has promised to reject requests.
	WritePromise
)

func (k WriteKind) String() string {
	return [...]string{"create", "append", "cut", "seal", "promise"}[k]
}

// Write is a disk operation that the driver must make durable.
type Write struct {
	Kind    WriteKind
	Serial  uint64
	Segment Segment
	Batch   []byte
	// Priority determines whether a full disk accepts Batch.
	Priority batch.Priority
	// Tail describes where the replica ends after the write.
	Tail    Tail
	Promise ident.Epoch
}

// WriteOutcome is the result of a Write.
type WriteOutcome uint8

// The outcomes of a write.
const (
	// Durable means that the write is on stable storage.
	Durable WriteOutcome = iota
	// DiskFull means that nothing was written. Later appends to the same segment that were issued before this
	// outcome is reported must fail too.
	DiskFull
	// Failed means that the outcome is unknown and the store has stopped (D5).
	Failed
	// Damaged means that the local replica is corrupt. It was truncated to the segment's final length, but the
	// checksum of the remaining data differs from the one recorded in the catalog.
	Damaged
)

// Load asks the driver to read about MaxBytes, and at least one batch, from a local segment. From is the offset
// of the first batch.
type Load struct {
	ID       uint64
	Segment  ident.SegmentID
	From     ident.Offset
	MaxBytes int
}

// AppendOutcome is the final state of an append.
type AppendOutcome uint8

// The outcomes of an append.
const (
	// Committed means that the batch is in the log at Result.Base.
	Committed AppendOutcome = iota
	// Returned means that the segment was sealed without the batch, which is not in the log and never will be.
	// The driver validates the batch again and appends a copy of it to the next segment.
	Returned
	// Dropped means that the batch is not in the log and never will be. Another leader may have appended since,
	// so it cannot be retried in its original position.
	Dropped
	// Lost means that this process could not determine the outcome.
	Lost
	// Rejected means that the only replica's disk is full. Neither the batch nor any appended after it is in
	// the log, or ever will be.
	Rejected
)

// Result is the outcome of one Append. Results are delivered in append order.
type Result struct {
	Token   uint64
	Outcome AppendOutcome
	// Base is the offset that the batch was assigned. It is meaningless for Returned and Dropped.
	Base ident.Offset
}

// Read is the result of ReadQuorum.
type Read struct {
	ID uint64
	OK bool
	// Commit is the offset up to which the read must reflect the log.
	Commit ident.Offset
}

// ProposalKind is the type of catalog command to propose.
type ProposalKind uint8

// The kinds of proposals.
const (
	// ProposeGrant makes this process the leader in a new epoch, or Proposal.To if that is set; see
	// catalog.Grant.
	ProposeGrant ProposalKind = iota
	// ProposeRoll seals the open segment and opens the next one under the same leader; see catalog.Roll.
	ProposeRoll
	// ProposeEnd seals the range's last segment. The driver includes it, as a catalog.Ending, in its command
	// for a split or merge.
	ProposeEnd
)

func (k ProposalKind) String() string { return [...]string{"take", "roll", "end"}[k] }

// Proposal is a catalog command that seals the open segment. It is applied only if the range's catalog entry
// still matches its Epoch, Version and Open fields, so a duplicate has no effect.
type Proposal struct {
	Serial  uint64
	Kind    ProposalKind
	Epoch   ident.Epoch
	Version uint64
	Open    ident.SegmentID
	Seal    catalog.Seal
	// To, if not zero, is the process to which this proposal transfers leadership. It is used only with
	// ProposeGrant.
	To catalog.Owner
}

// ProposalStatus is what the driver knows about a submitted Proposal.
type ProposalStatus uint8

// The statuses of a proposal.
const (
	// Unknown means that no response arrived, for example after a timeout or a broken connection.
	Unknown ProposalStatus = iota
	// ProposalApplied means that the catalog applied the command.
	ProposalApplied
	// ProposalRejected means that the catalog rejected the command.
	ProposalRejected
)

// Outcome is the result of a Proposal. Its View field is the range's catalog entry, which must be read after
// the catalog has responded. View is ignored if Status is Unknown.
type Outcome struct {
	Serial uint64
	Status ProposalStatus
	View   View
}
