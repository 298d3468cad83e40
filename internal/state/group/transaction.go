package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/cursors"
)

// A transaction commits a member's cursor together with writes to other topics. Until its outcome is known, the
// member is reserved: it keeps all its key ranges, so no other member can read the same records.
//
// A member numbers its transactions, and every commit carries the latest number. Without it, a repeated transaction
// would be applied twice, and a plain commit after a lost transaction would move the cursor without the writes.
//
// Reservations are not part of the stored state. The stored transaction names its member, and the next coordinator
// reserves it again before it serves any request.

// Transaction identifies one transaction of a member.
type Transaction struct {
	// Number counts the member's transactions from 1, and Digest is a hash of the content.
	Number, Digest uint64
}

// LastTransaction returns the member's last committed transaction, or the zero value.
func (m *Member) LastTransaction() Transaction { return m.last }

// Reserved reports whether the member has a transaction in progress, whose outcome is not known yet.
func (m *Member) Reserved() bool { return m.reserved }

// Errors of Reserve and CheckCommit, besides ErrFenced.
var (
	// ErrReserved means that an earlier transaction of the member is still in progress.
	ErrReserved = errors.New("a transaction of the member is still in progress")
	// ErrSuperseded means that the member has since committed later transactions. Some transaction with this number has
	// committed, but the group no longer knows whether it was the one in the request.
	ErrSuperseded = errors.New("the member has committed later transactions, and the result of this one is no longer known")
	// ErrNoProgress rejects a member's first transaction if it does not advance the cursor. Such a request may be a
	// delayed duplicate: the member may have been removed, and then added again by a delayed duplicate of its join.
	ErrNoProgress = errors.New("the first transaction of a member must commit at least one record")
)

// Reserve checks that a member may commit the cursor with its next transaction, and reserves the member. turn is the
// generation in which the member read the records. The caller must first check that tx is not a retry of
// LastTransaction.
func (s *State) Reserve(m *Member, tx Transaction, turn uint64, share cursors.Cursor) error {
	switch {
	case tx.Number < m.last.Number:
		return ErrSuperseded
	case m.reserved:
		return ErrReserved
	case tx.Number != m.last.Number+1:
		return fmt.Errorf("%w: its next transaction must have number %d, got %d", ErrFenced, m.last.Number+1, tx.Number)
	case !m.hasOwnedSince(turn, share.KeyRanges()):
		return fmt.Errorf("%w: it has given up some of the transaction's keys since it read their records", ErrFenced)
	case s.IsStale(m, share):
		return fmt.Errorf("%w: it has already committed a later position", ErrFenced)
	}
	_, ahead, err := s.checkOwner(m, share)
	if err == nil && len(ahead) == 0 && tx.Number == 1 {
		err = ErrNoProgress
	}
	m.reserved = err == nil
	return err
}

// ReserveStored restores the reservation of the member with the given ID for a transaction found in the state store. It
// returns false if the member is gone or an earlier coordinator has already stored the transaction's commit.
func (s *State) ReserveStored(id uint64, tx Transaction) bool {
	m := s.Find(id)
	if m == nil || m.last.Number >= tx.Number {
		return false
	}
	m.reserved = true
	return true
}

// CommitReserved commits a reserved member's cursor and ends the reservation. Call it once all effects of the member's
// transaction are applied.
func (s *State) CommitReserved(now time.Duration, m *Member, tx Transaction, share cursors.Cursor) error {
	m.reserved, m.last, m.lastSeen = false, tx, now
	err := s.Commit(m, share)
	if m.leaving {
		s.Leave(m.ID)
	}
	return err
}

// RefuseReserved removes a reserved member from the group because the condition of its transaction failed. The cursor
// does not advance, so the transaction's records are delivered again.
func (s *State) RefuseReserved(m *Member) {
	m.reserved = false
	s.Leave(m.ID)
}

// CheckCommit returns an error unless the member may make a plain commit, without a transaction, of the given cursor.
// transactions is the member's own count of its transactions, and must match the group's count. A lower count marks a
// delayed duplicate of an earlier commit, which is accepted only if it does not advance the cursor.
func (s *State) CheckCommit(m *Member, transactions uint64, share cursors.Cursor) error {
	if m.reserved {
		return ErrReserved
	}
	if transactions == m.last.Number {
		return nil
	}
	if _, ahead := compare(share, s.cursor); transactions < m.last.Number && len(ahead) == 0 {
		return nil
	}
	return fmt.Errorf("%w: it reports %d committed transactions, but the coordinator counts %d", ErrFenced, transactions, m.last.Number)
}

// appendTransactions appends the header that holds each member's last transaction. It appends nothing if no member
// has committed one.
func (s *State) appendTransactions(b []byte) []byte {
	n := 0
	for _, m := range s.members {
		if m.last.Number > 0 {
			n++
		}
	}
	if n == 0 {
		return b
	}
	b = binary.AppendUvarint(append(b, transactionsVersion), uint64(n))
	for _, m := range s.members {
		if m.last.Number > 0 {
			b = binary.AppendUvarint(binary.AppendUvarint(b, m.ID), m.last.Number)
			b = binary.LittleEndian.AppendUint64(b, m.last.Digest)
		}
	}
	return b
}

// loadTransactions decodes the header that appendTransactions wrote, if there is one, and returns the rest of b.
// The rest is empty if the header is malformed.
func loadTransactions(b []byte) (last map[uint64]Transaction, rest []byte) {
	if len(b) == 0 || b[0] != transactionsVersion {
		return nil, b
	}
	in, last := varint.Scanner{Rest: b[1:]}, map[uint64]Transaction{}
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		id, number := in.Uvarint(), in.Uvarint()
		if digest := in.Take(8); !in.Bad {
			last[id] = Transaction{number, binary.LittleEndian.Uint64(digest)}
		}
	}
	if in.Bad {
		return nil, nil
	}
	return last, in.Rest
}
