package httpfront

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// member is the state of a consumer group member that uses HTTP. The server stores none of it between requests.
// It is encoded in a token that the client sends back, so any broker can serve the next request.
type member struct {
	q *request
	// id identifies the member to the coordinator, and generation identifies its current assignment. session is
	// its session timeout.
	id, generation uint64
	session        time.Duration
	// cursor is the position after the last records delivered, or empty if the member has no assignment yet.
	// uncommitted is set until that position has been committed.
	cursor      string
	uncommitted bool

	lastContact time.Time
}

// generationCheckInterval is how often a member that is waiting for records checks for a new assignment.
const generationCheckInterval = 2 * time.Second

// token encodes the member's state for the client.
func (m *member) token() string {
	b := binary.LittleEndian.AppendUint64(nil, m.id)
	b = binary.AppendUvarint(binary.AppendUvarint(b, m.generation), millis(m.session))
	if m.uncommitted {
		b = append(b, 1)
	}
	return "m" + base64.RawURLEncoding.EncodeToString(b) + "." + m.cursor
}

var errToken = &httpError{
	err:  status.New(status.CursorInvalid, `field "done" must be the cursor from the group's previous response`),
	hint: "send the cursor unchanged, or omit it to join the group",
}

// parseMember decodes the output of token.
func parseMember(q *request, token string) (*member, error) {
	head, cursor, ok := strings.Cut(token, ".")
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(head, "m"))
	if !ok || err != nil || len(b) < 10 || head[0] != 'm' {
		return nil, errToken
	}
	m := &member{q: q, id: binary.LittleEndian.Uint64(b), cursor: cursor}
	generation, n := binary.Uvarint(b[8:])
	session, k := binary.Uvarint(b[8+max(n, 0):])
	if n <= 0 || k <= 0 || m.id == 0 || session == 0 || session > millis(time.Hour) {
		return nil, errToken
	}
	m.generation, m.session, m.uncommitted = generation, time.Duration(session)*time.Millisecond, len(b) > 8+n+k
	return m, nil
}

// sync sends req to the group's coordinator on behalf of the member, and records the time of the contact.
func (m *member) sync(ctx context.Context, req *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	req.Topic, req.Group, req.Member = m.q.topic, m.q.pathValue("group"), m.id
	began := time.Now()
	res, err := callCoordinator[*quirev1.SyncGroupResponse](ctx, m.q, wire.TypeSyncGroupRequest, req)
	if err == nil {
		m.lastContact = began
	}
	return res, err
}

// errLate ends a request that is a late duplicate: the member has committed a later position since the request was
// first sent. Such a request must not follow a new generation, because the member may be processing records of the
// keys that it would give up.
var errLate = errors.New("the member has already moved past this request")

// checkLate returns errLate if res shows that the request is a late duplicate, and then moves the member to its
// committed position.
func (m *member) checkLate(res *quirev1.SyncGroupResponse) error {
	if res.Cursor == "" || res.Turn != m.generation {
		return nil
	}
	m.cursor, m.uncommitted = res.Cursor, false
	return errLate
}

// join adds the member to the group and fetches its assignment. Requests with the same non-empty idempotency
// key join as the same member.
func (m *member) join(ctx context.Context, name, idempotencyKey string, from *quirev1.Start) error {
	var drawn [8]byte
	_, _ = rand.Read(drawn[:]) // rand.Read never fails
	m.id = binary.LittleEndian.Uint64(drawn[:]) | 1
	if idempotencyKey != "" {
		m.id = xxh3.HashString(idempotencyKey) | 1
	}
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Join: true, Name: name, SessionMs: uint32(millis(m.session)), Start: from})
	if err == nil {
		err = m.checkLate(res)
	}
	if err == nil {
		err = m.adoptAssignment(ctx)
	}
	return err
}

// keepAlive renews the member's session and reports whether its assignment has changed, waiting up to wait for
// a change.
func (m *member) keepAlive(ctx context.Context, wait time.Duration) (changed bool, err error) {
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Turn: m.generation, HeardTurn: m.generation, WaitMs: uint32(millis(wait))})
	return err == nil && res.Cursor != "" && res.Turn != m.generation, err
}

// commit commits all records delivered to the member, and leaves the group if leave is set. It reports whether
// the assignment has changed.
func (m *member) commit(ctx context.Context, leave bool) (changed bool, err error) {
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

// adoptUnlessLate is adoptAssignment for a member that may have a cursor. It first commits the cursor, even if
// that was already done, to detect whether another request has advanced the member in the meantime.
func (m *member) adoptUnlessLate(ctx context.Context) error {
	if m.uncommitted = m.cursor != ""; m.uncommitted {
		if _, err := m.commit(ctx, false); err != nil {
			return err
		}
	}
	return m.adoptAssignment(ctx)
}

// adoptAssignment fetches the member's current assignment and acknowledges it, which releases the member's
// other keys to the rest of the group. It repeats until the assignment is stable.
func (m *member) adoptAssignment(ctx context.Context) error {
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

// read waits for records in the member's assignment until the given time, keeping the session alive and
// following rebalances. On success the caller must call release.
func (m *member) read(ctx context.Context, most int, until time.Time) (d logreader.Delivery, release func(), err error) {
	release = func() {}
	for {
		var at cursors.Cursor
		if m.cursor != "" {
			if at, err = cursors.Decode(m.cursor); err != nil {
				return d, nil, errToken
			}
		}
		wait := min(max(time.Until(until), 0), generationCheckInterval, m.session/3)
		changed := false
		if len(at.KeyRanges()) == 0 { // the assignment is empty
			changed, err = m.keepAlive(ctx, wait)
		} else {
			start := logreader.Start{Kind: logreader.StartCursor, Cursor: m.cursor}
			d, release, err = m.q.fetch(ctx, logreader.FetchRequest{Topic: m.q.topic, Start: start, MaxRecords: most}, wait)
			if err != nil {
				return d, nil, err
			}
			if found := len(d.Slices) > 0 || d.Gap != nil; found && time.Since(m.lastContact) < m.session {
				m.cursor, m.uncommitted = d.Cursor, true
				return d, release, nil
			}
			release()
			release = func() {}
			if len(d.Slices) == 0 && d.Gap == nil && d.Cursor != m.cursor {
				m.cursor, m.uncommitted = d.Cursor, true // commit the empty progress too: other members may be waiting for the end of this range
			}
			// This fails if the session has expired, in which case the records may belong to another member
			// now.
			changed, err = m.commit(ctx, false)
		}
		if err == nil && changed {
			err = m.adoptUnlessLate(ctx)
		}
		if err != nil || time.Until(until) <= 0 {
			return logreader.Delivery{}, release, err
		}
	}
}

// fenced adds a recovery hint to a status.MemberFenced error. It returns other errors unchanged.
func fenced(err error) error {
	var coded *status.Error
	if errors.As(err, &coded) && coded.Code == status.MemberFenced {
		return &httpError{
			err:  coded,
			hint: `omit "done" to rejoin; uncommitted records are redelivered. Use a longer session if processing needs more time`,
		}
	}
	return err
}
