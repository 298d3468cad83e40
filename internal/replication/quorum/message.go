package quorum

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Kind is the type of a Message.
type Kind uint8

// The message kinds. Each request is followed by its response.
const (
	_ Kind = iota
	// Append carries batches of Segment, starting at offset At. Without batches it is a heartbeat, which
	// carries the commit offset and asks how far the replica is durable.
	Append
	// Appended is the response to Append. It reports up to which offset the replica is durable.
	Appended
	// Fence asks a store to reject all epochs below the candidate's, and to report where its replica of Segment
	// ends (R6).
	Fence
	// Fenced is the response to Fence. It confirms that the store has durably promised to reject lower epochs,
	// and reports where its replica ends.
	Fenced
	// Fetch requests batches of Segment, starting at offset At.
	Fetch
	// Fetched carries the requested batches.
	Fetched
	// Seal announces that the catalog has sealed Segment.
	Seal
	// Sealed confirms that the store has sealed its replica.
	Sealed
)

func (k Kind) String() string {
	return [...]string{"?", "append", "appended", "fence", "fenced", "fetch", "fetched", "seal", "sealed"}[k]
}

// Rejection is the reason why a store rejected a request.
type Rejection uint8

// The rejection reasons.
const (
	// OK means that the request was accepted.
	OK Rejection = iota
	// StaleEpoch means that the store has promised a higher epoch.
	StaleEpoch
	// Gap means that the batches do not start where the replica ends. Message.Next holds the offset that the
	// replica expects.
	Gap
	// Diverged means that the batches' running checksum does not match the replica's, or that the segment has a
	// different writer. It indicates a protocol violation.
	Diverged
	// Full means that the disk is full or the store has reached a memory limit.
	Full
	// Corrupt means that the store's replica is damaged (I14).
	Corrupt
	// Closed means that the store has sealed the segment.
	Closed
)

func (r Rejection) String() string {
	return [...]string{"ok", "below", "gap", "diverged", "full", "cannot-vouch", "closed"}[r]
}

// Message is a request or response between two stores of a range. Its byte slices are immutable, and the
// receiver may retain them.
type Message struct {
	Kind     Kind
	From, To ident.StoreID
	Range    ident.RangeID
	// Epoch and Owner identify the leader or candidate that sent the request. A response echoes them.
	Epoch ident.Epoch
	Owner catalog.Owner
	// Segment is fully set in Append, Fence and Seal. Other kinds need only its ID.
	Segment Segment
	// Seq is the sequence number of a leader's request. A response echoes it.
	Seq uint64

	// At is the offset of the first batch in Batches, and Chain is the running checksum of the log at that
	// offset. They are used by Append, Fetch and Fetched.
	At      ident.Offset
	Chain   uint64
	Batches [][]byte
	// Priority, in an Append, determines whether a full disk accepts the batches.
	Priority batch.Priority
	// Commit is the sender's commit offset: the leader's in an Append message, and the follower's in the
	// response. It is valid only for the segment that the message names (R8).
	Commit ident.Offset
	// Confirm is the sequence number of the leader's latest request to confirm its leadership for a
	// linearizable read. The follower echoes it in Appended.
	Confirm uint64

	// Holder is set in a Fence message. It identifies the previous leader, which may still hold read leases.
	Holder catalog.Owner
	// Seal, in a Seal message, is the segment's final end offset and checksum, as committed in the catalog.
	Seal catalog.Seal

	// Rejection and the fields below it are for responses. Promise is the highest epoch that the store has
	// promised.
	Rejection Rejection
	Promise   ident.Epoch
	// By is the sending process.
	By ident.Incarnation
	// Tail describes where the replica's durable data ends. Next is the offset at which the replica expects the
	// next batch.
	Tail Tail
	Next ident.Offset
}

// response returns a message of kind k addressed to the sender of m.
func (m *Message) response(k Kind) Message {
	return Message{
		Kind: k, From: m.To, To: m.From, Range: m.Range, Epoch: m.Epoch, Owner: m.Owner, Seq: m.Seq,
		Segment: Segment{OpenSegment: catalog.OpenSegment{ID: m.Segment.ID}},
	}
}
