package api

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Member is a consumer group member for a client that does not run the membership protocol itself. The broker stores
// none of its state between requests. It is encoded in a token that the client sends back, so any broker can serve the
// next request. A Member is not safe for concurrent use.
type Member struct {
	groups       Groups
	topic, group string
	// id identifies the member to the coordinator, and generation identifies its current assignment. session is
	// its session timeout.
	id, generation uint64
	session        time.Duration
	// cursor is the position after the last records delivered, or empty if the member has no assignment yet.
	// uncommitted is set until that position has been committed.
	cursor      string
	uncommitted bool
	// transactions counts the transactions that the member has committed.
	transactions uint64
	// transactional is set if the member commits its batches only with CommitTransaction. delivered is set if the
	// uncommitted cursor covers records that were delivered to the client, and not just offsets that Read skipped
	// without finding records.
	transactional, delivered bool

	lastContact time.Time
}

// generationCheckInterval is how often a member that is waiting for records checks for a new assignment.
const generationCheckInterval = 2 * time.Second

// Bits of the flags byte in a member token.
const (
	tokenUncommitted = 1 << iota
	tokenTransactional
	tokenDelivered
)

// Token encodes the member's state for the client.
func (m *Member) Token() string {
	b := binary.LittleEndian.AppendUint64(nil, m.id)
	b = binary.AppendUvarint(binary.AppendUvarint(b, m.generation), Millis(m.session))
	var flags byte
	if m.uncommitted {
		flags |= tokenUncommitted
	}
	if m.transactional {
		flags |= tokenTransactional
	}
	if m.awaitsTransaction() {
		flags |= tokenDelivered
	}
	if flags != 0 || m.transactions > 0 {
		b = append(b, flags)
	}
	if m.transactions > 0 {
		b = binary.AppendUvarint(b, m.transactions)
	}
	return "m" + base64.RawURLEncoding.EncodeToString(b) + "." + m.cursor
}

// ErrMemberToken rejects a token that Member.Token did not return.
var ErrMemberToken = status.New(status.CursorInvalid, `field "done" must be the cursor from the group's previous response`)

// Member restores a member from its token.
func (g Groups) Member(topic, group, token string) (*Member, error) {
	head, cursor, ok := strings.Cut(token, ".")
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(head, "m"))
	if !ok || err != nil || len(b) < 10 || head[0] != 'm' {
		return nil, ErrMemberToken
	}
	m := &Member{groups: g, topic: topic, group: group, id: binary.LittleEndian.Uint64(b), cursor: cursor}
	generation, n := binary.Uvarint(b[8:])
	session, k := binary.Uvarint(b[8+max(n, 0):])
	if n <= 0 || k <= 0 || m.id == 0 || session == 0 || session > Millis(time.Hour) {
		return nil, ErrMemberToken
	}
	m.generation, m.session = generation, time.Duration(session)*time.Millisecond
	if rest := b[8+n+k:]; len(rest) > 0 {
		m.uncommitted = rest[0]&tokenUncommitted != 0
		m.transactional, m.delivered = rest[0]&tokenTransactional != 0, rest[0]&tokenDelivered != 0
		if m.transactions, n = binary.Uvarint(rest[1:]); n != len(rest)-1 {
			return nil, ErrMemberToken
		}
	}
	return m, nil
}

// sync sends req to the group's coordinator on behalf of the member, and records the time of the contact.
func (m *Member) sync(ctx context.Context, req *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	req.Topic, req.Group, req.Member = m.topic, m.group, m.id
	if req.Cursor != "" {
		req.Transactions = m.transactions
	}
	began := time.Now()
	res, err := m.groups.Sync(ctx, req)
	if err == nil {
		m.lastContact = began
	}
	return res, err
}

// ErrLate is returned for a delayed duplicate request: the member has committed a later position since the
// request was first sent. Such a request must not accept a new assignment, because that would release keys
// whose records the member may still be processing.
var ErrLate = errors.New("the request is a late duplicate: the group member has since committed a later position")

// checkLate returns ErrLate if the coordinator's response shows that the request is a delayed duplicate,
// because the member has since committed a later position. In that case it also moves the member's cursor to
// that position.
func (m *Member) checkLate(res *quirev1.SyncGroupResponse) error {
	if res.Cursor == "" || res.Turn != m.generation {
		return nil
	}
	m.cursor, m.uncommitted = res.Cursor, false
	return ErrLate
}

// JoinRequest is a request to join a consumer group.
type JoinRequest struct {
	Topic, Group string
	// Name is the member's display name.
	Name string
	// IdempotencyKey, if not empty, makes all requests with that key join as the same member.
	IdempotencyKey string
	// SessionTimeout limits how long the client may take to process a batch.
	SessionTimeout time.Duration
	// From is the start position if the group does not exist yet, or nil for the default.
	From *quirev1.Start
	// Transactional ensures that only CommitTransaction commits a delivered batch of records. Commit then fails for
	// such a batch, and Leave does not commit it.
	Transactional bool
}

// Join adds a member to a consumer group and fetches its assignment. If the request is a delayed duplicate,
// Join returns the member together with ErrLate.
func (g Groups) Join(ctx context.Context, req JoinRequest) (*Member, error) {
	var drawn [8]byte
	_, _ = rand.Read(drawn[:]) // rand.Read never fails
	m := &Member{groups: g, topic: req.Topic, group: req.Group, session: req.SessionTimeout, id: binary.LittleEndian.Uint64(drawn[:]) | 1}
	m.transactional = req.Transactional
	if req.IdempotencyKey != "" {
		m.id = xxh3.HashString(req.IdempotencyKey) | 1
	}
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Join: true, Name: req.Name, SessionMs: uint32(Millis(m.session)), Start: req.From})
	if err == nil {
		err = m.checkLate(res)
	}
	if err == nil {
		err = m.adoptAssignment(ctx)
	}
	return m, err
}

// Heartbeat renews the member's session. It commits nothing.
func (m *Member) Heartbeat(ctx context.Context) error {
	_, err := m.keepAlive(ctx, 0)
	return err
}

// Transactional reports whether the member joined with JoinRequest.Transactional.
func (m *Member) Transactional() bool { return m.transactional }

// awaitsTransaction reports whether the member has a batch that only CommitTransaction may commit.
func (m *Member) awaitsTransaction() bool { return m.transactional && m.delivered && m.uncommitted }

// Commit commits all records delivered to the member, and adopts its new assignment if the group has
// rebalanced.
func (m *Member) Commit(ctx context.Context) error {
	if m.awaitsTransaction() {
		return invalid(`the batch of a transactional member is not committed yet: send its cursor to "commit", ` +
			`and continue with the cursor from that response`)
	}
	changed, err := m.commit(ctx, false)
	if err == nil && changed {
		err = m.adoptUnlessLate(ctx)
	}
	return err
}

// CommitTransaction is like Commit, but atomically also applies the effects in req. It sets req.Topic and req.Member
// from the member's state, and reports whether an earlier request has committed the same transaction.
//
// If req has effects, CommitTransaction leaves adopting a new assignment to the member's next Commit, so that a failure
// to adopt it cannot follow a successful commit.
func (m *Member) CommitTransaction(ctx context.Context, req *quirev1.CommitRequest) (repeated bool, err error) {
	if len(req.Effects) == 0 {
		m.delivered = false
		return false, m.Commit(ctx)
	}
	if !m.uncommitted {
		return false, invalid(`field "done" must be the cursor of a response with records: this one has nothing to commit`)
	}
	req.Topic, req.Member = m.topic, &quirev1.SyncGroupRequest{
		Group: m.group, Member: m.id, Turn: m.generation, HeardTurn: m.generation, Cursor: m.cursor, Transactions: m.transactions + 1,
	}
	res, err := m.groups.s.Transactions().Commit(ctx, req)
	if err != nil {
		return false, err
	}
	m.uncommitted = false
	m.transactions++
	if res.Member == nil {
		return res.Repeated, nil
	}
	return res.Repeated, m.checkLate(res.Member)
}

// AbandonBatch is called after a transaction was rejected permanently. It removes the member from the group, so that a
// client that ignores the error cannot commit the batch without its effects. A transactional member stays in the group,
// because it cannot commit a batch that way.
func (m *Member) AbandonBatch(ctx context.Context) {
	if m.uncommitted && !m.transactional {
		_ = m.Leave(ctx, false) // the client needs the transaction's error, not this one
	}
}

// Leave removes the member from the group, so that its keys are reassigned immediately. If commit is set, it first
// commits the records delivered to the member, unless they await a transaction.
func (m *Member) Leave(ctx context.Context, commit bool) error {
	m.uncommitted = m.uncommitted && commit && !m.awaitsTransaction()
	_, err := m.commit(ctx, true)
	return err
}

// Millis converts a duration to the milliseconds of a request, rounding up.
func Millis(d time.Duration) uint64 {
	return (uint64(d) + uint64(time.Millisecond) - 1) / uint64(time.Millisecond)
}

// keepAlive renews the member's session and reports whether its assignment has changed, waiting up to wait for
// a change.
func (m *Member) keepAlive(ctx context.Context, wait time.Duration) (changed bool, err error) {
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Turn: m.generation, HeardTurn: m.generation, WaitMs: uint32(Millis(wait))})
	return err == nil && res.Cursor != "" && res.Turn != m.generation, err
}

// commit commits all records delivered to the member, and leaves the group if leave is set. It reports whether
// the assignment has changed.
func (m *Member) commit(ctx context.Context, leave bool) (changed bool, err error) {
	req := &quirev1.SyncGroupRequest{Turn: m.generation, HeardTurn: m.generation, Leave: leave}
	if m.uncommitted {
		req.Cursor = m.cursor
	}
	res, err := m.sync(ctx, req)
	if err != nil {
		return false, err
	}
	m.uncommitted = false
	return res.Cursor != "" && res.Turn != m.generation, m.checkLate(res)
}

// adoptUnlessLate adopts the member's new assignment, or returns ErrLate if another request has advanced the
// member in the meantime. To detect that, it first commits the member's cursor, if there is one, even if it was
// already committed.
func (m *Member) adoptUnlessLate(ctx context.Context) error {
	if m.uncommitted = m.cursor != ""; m.uncommitted {
		if _, err := m.commit(ctx, false); err != nil {
			return err
		}
	}
	return m.adoptAssignment(ctx)
}

// adoptAssignment fetches the member's current assignment and acknowledges it, which releases the member's
// other keys to the rest of the group. It repeats until the assignment is stable.
func (m *Member) adoptAssignment(ctx context.Context) error {
	for {
		res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Turn: m.generation})
		if err != nil {
			return err
		}
		m.generation, m.cursor, m.uncommitted = res.Turn, res.Cursor, false
		if changed, err := m.keepAlive(ctx, 0); !changed || err != nil {
			return err
		}
	}
}

// FetchFunc is a server's wrapper around Log.Fetch, which applies the server's memory limits and waits up to
// the given duration for a record. On success, the caller must call the returned function to free the records.
type FetchFunc func(ctx context.Context, req FetchRequest, wait time.Duration) (d Delivery, release func(), err error)

// Read waits for records in the member's assignment until the given time, keeping the session alive and
// following rebalances. On success the caller must call release.
func (m *Member) Read(ctx context.Context, fetch FetchFunc, most int, until time.Time) (d Delivery, release func(), err error) {
	release = func() {}
	for {
		var at cursors.Cursor
		if m.cursor != "" {
			if at, err = cursors.Decode(m.cursor); err != nil {
				return d, nil, ErrMemberToken
			}
		}
		wait := min(max(time.Until(until), 0), generationCheckInterval, m.session/3)
		changed := false
		if len(at.KeyRanges()) == 0 { // the assignment is empty
			changed, err = m.keepAlive(ctx, wait)
		} else {
			start := Start{Kind: StartCursor, Cursor: m.cursor}
			d, release, err = fetch(ctx, FetchRequest{Topic: m.topic, Start: start, Filter: Filter{OmitRedriven: true}, MaxRecords: most}, wait)
			if err != nil {
				return d, nil, err
			}
			if found := len(d.Slices) > 0 || d.Gap != nil; found && time.Since(m.lastContact) < m.session {
				m.cursor, m.uncommitted, m.delivered = d.Cursor, true, len(d.Slices) > 0
				return d, release, nil
			}
			release()
			release = func() {}
			if len(d.Slices) == 0 && d.Gap == nil && d.Cursor != m.cursor {
				// The cursor advanced although no records were returned. Commit it anyway, because other
				// members of the group may be waiting for this member to finish reading a key range.
				m.cursor, m.uncommitted = d.Cursor, true
			}
			// The commit fails if the member's session has expired, in which case the records may now belong to
			// another member.
			changed, err = m.commit(ctx, false)
		}
		if err == nil && changed {
			err = m.adoptUnlessLate(ctx)
		}
		if err != nil || time.Until(until) <= 0 {
			return Delivery{}, release, err
		}
	}
}
