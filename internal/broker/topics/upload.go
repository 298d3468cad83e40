package topics

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// Upload appends a stream of batches in order, for a client that has no producer of its own.
//
// Produce keeps the order of two batches only while the leader stays the same, so an Upload has one
// batch in flight at a time. If the batches have producer sequences, the stream may be sent again from
// its start and in different batches: each range then appends only the records that it does not have.
type Upload struct {
	// Request is the template for all requests. Its Batch is ignored.
	Request ProduceRequest
	// Produce is Manager.Produce, wrapped in the client's permission and quota checks.
	Produce func(ProduceRequest, func(leader.Result, error))
	// Cuts are the key positions at which batches are split, so that each piece goes to one range; see
	// leader.Result. They are updated when a rejection shows that the ranges have changed.
	Cuts []ident.Position
	// Position returns the position of a record of a batch with sequence numbers; see leader.Routes.SequencedPosition.
	Position func(*batch.Producer, *batch.View) ident.Position
	// Window is the topic's duplicate-window if the upload has an idempotency key, and otherwise zero.
	Window  time.Duration
	renewAt time.Time

	// Appended is set once the upload has appended at least one record that was not a duplicate.
	Appended bool
	// ShortWindow is the shortest effective deduplication window that any response has reported because message
	// IDs were evicted early, or zero if none has.
	ShortWindow time.Duration
	// IDs holds the IDs of the records of all successful calls of Append, in order, if Request.WantIDs is set.
	// Duplicate tells for each of them whether it was already in the log.
	IDs       []string
	Duplicate []bool
	// received holds the IDs of the current batch.
	received []sequencedID
}

// sequencedID is a record's ID and its sequence number, by which the IDs of a divided batch are put back in order.
type sequencedID struct {
	sequence  uint64
	id        string
	duplicate bool
}

// maxUploadRounds limits how often one batch of an upload is split up and resent after a rejection. Each resend
// is caused by a range split, or by a concurrent attempt of the same upload that has appended some of the
// records.
const maxUploadRounds = 1000

// uploadPart is the portion of a batch that belongs to one range, and its outcome.
type uploadPart struct {
	batch []byte
	res   leader.Result
	err   error
}

// Append returns once all records of a batch are in the log. After an error the upload must stop; the
// error's code tells whether some of the records may have been appended.
func (u *Upload) Append(b []byte) error {
	parts, err := u.divide(b, nil)
	stored := false
	for round := 0; len(parts) > 0 && err == nil; round++ {
		if round == maxUploadRounds {
			err = status.New(status.Unavailable, "the upload stopped because the topic's ranges were split or merged repeatedly while it ran")
			break
		}
		sent := u.send(parts)
		parts = nil
		for _, p := range sent {
			retry, failed := u.handleOutcome(&p)
			stored = stored || p.err == nil || status.Lookup(status.CodeOf(p.err)).Outcome != status.NotApplied
			if parts = append(parts, retry...); err == nil {
				err = failed
			}
		}
	}
	if err != nil && stored {
		return leader.UnknownOutcome("some of the records may be in the log, and others were rejected", err)
	}
	if err == nil {
		u.collectIDs()
	}
	return err
}

// receiveIDs notes the IDs with which a portion of the current batch was acknowledged.
func (u *Upload) receiveIDs(p *uploadPart) error {
	var in batch.Reader
	if err := in.Reset(p.batch); err != nil {
		return leader.InvalidBatch(err)
	}
	for i := 0; i < len(p.res.IDs) && in.Next(); i++ {
		_, dropped := slices.BinarySearch(p.res.Dropped, uint32(i))
		u.received = append(u.received, sequencedID{in.Record().Sequence, p.res.IDs[i], dropped || p.res.Duplicate})
	}
	return in.Err()
}

// collectIDs moves the IDs of a finished batch to u.IDs. A batch without sequence numbers is never divided here.
func (u *Upload) collectIDs() {
	slices.SortStableFunc(u.received, func(a, b sequencedID) int { return cmp.Compare(a.sequence, b.sequence) })
	for _, r := range u.received {
		u.IDs, u.Duplicate = append(u.IDs, r.id), append(u.Duplicate, r.duplicate)
	}
	u.received = u.received[:0]
}

// send appends the per-range portions of a batch concurrently, since they have no key in common, and waits for
// all outcomes.
func (u *Upload) send(parts [][]byte) []uploadPart {
	done := make(chan uploadPart, len(parts))
	for _, b := range parts {
		req := u.Request
		req.Fence = req.Fence || u.renewalDue()
		req.Batch = bytes.Clone(b) // Produce takes ownership, and the original may be needed for a retry
		u.Produce(req, func(res leader.Result, err error) { done <- uploadPart{b, res, err} })
	}
	sent := make([]uploadPart, len(parts))
	for i := range sent {
		sent[i] = <-done
	}
	return sent
}

// firstRenewalDelay is how long an upload runs before it first renews its deduplication state. A renewal writes
// to every range, so short uploads should avoid it.
const firstRenewalDelay = time.Second

// renewalDue reports whether the next request must renew the upload's deduplication state in all ranges, so
// that it does not expire. If so, it also schedules the following renewal.
func (u *Upload) renewalDue() bool {
	now, interval := time.Now(), producers.UploadRenewalInterval(u.Window)
	if u.renewAt.IsZero() {
		u.renewAt = now.Add(min(firstRenewalDelay, interval))
	}
	if u.Window == 0 || now.Before(u.renewAt) {
		return false
	}
	u.renewAt = now.Add(interval)
	return true
}

// handleOutcome processes the response for one range's portion of a batch, and returns any batches that must be
// sent instead of it.
func (u *Upload) handleOutcome(p *uploadPart) (retry [][]byte, err error) {
	refusal := leader.AsRejection(p.err)
	switch {
	case p.err == nil:
		u.Appended = u.Appended || !p.res.Duplicate
		u.ShortWindow = leader.MinShortWindow(u.ShortWindow, p.res.ShortWindow)
		if !u.Request.WantIDs {
			return nil, nil
		}
		return nil, u.receiveIDs(p)
	case refusal == nil:
		return nil, p.err
	case refusal.Cuts != nil:
		u.Cuts = refusal.Cuts
	}
	return u.divide(p.batch, refusal.Appended)
}

// divide splits a batch into one batch per range, leaving out the records with the given sequence numbers, which are
// in the log already. If their IDs are wanted, they get batches of their own instead, which the ranges answer as duplicates.
// A batch without sequence numbers is left for the broker to split.
func (u *Upload) divide(b []byte, skip []uint64) ([][]byte, error) {
	var in batch.Reader
	if err := in.Reset(b); err != nil {
		return nil, leader.InvalidBatch(err)
	}
	fields, numbered := in.Producer()
	if !numbered || len(skip) == 0 && (len(u.Cuts) == 0 || u.Cuts[0] == 0) {
		return [][]byte{b}, nil
	}
	builders := make([]*batch.Builder, 2*(len(u.Cuts)+1)) // for each range, the new records and then the known ones
	for in.Next() {
		v := in.Record()
		_, known := slices.BinarySearch(skip, v.Sequence)
		if known && !u.Request.WantIDs {
			continue
		}
		i, atCut := slices.BinarySearch(u.Cuts, u.Position(&fields, v))
		if atCut {
			i++
		}
		if i *= 2; known {
			i++
		}
		if builders[i] == nil {
			builders[i] = batch.NewBuilder(batch.Options{Producer: &fields})
		}
		if err := builders[i].AddView(v); err != nil {
			return nil, leader.InvalidBatch(err)
		}
	}
	var parts [][]byte
	for _, out := range builders {
		if out != nil {
			parts = append(parts, out.Finish())
		}
	}
	return parts, in.Err()
}
