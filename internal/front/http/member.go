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

	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// member is one of a group, between two requests of its program. All that there is to know of it is in a token that
// the program has: any broker takes the next request.
type member struct {
	q *request
	// id and generation are as the group knows them. Session is for how long nothing may be heard of the member.
	id, generation uint64
	session        time.Duration
	// cursor is behind what it was given last, and empty if there is nothing for it to read yet. Unsaid: the group
	// does not know that it is done.
	cursor string
	unsaid bool

	heard time.Time
}

// generationCheck is how often a member that waits for records asks whether it is to read others.
const generationCheck = 2 * time.Second

// token is the text of the member.
func (m *member) token() string {
	b := binary.LittleEndian.AppendUint64(nil, m.id)
	b = binary.AppendUvarint(binary.AppendUvarint(b, m.generation), millis(m.session))
	if m.unsaid {
		b = append(b, 1)
	}
	return "m" + base64.RawURLEncoding.EncodeToString(b) + "." + m.cursor
}

var errToken = &refusal{
	err:  status.New(status.CursorInvalid, "done is not what the last answer of the group had as its cursor"),
	hint: "give it back exactly as it was, or leave it out to join the group",
}

// memberOf reads a token.
func memberOf(q *request, token string) (*member, error) {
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
	m.generation, m.session, m.unsaid = generation, time.Duration(session)*time.Millisecond, len(b) > 8+n+k
	return m, nil
}

// sync tells the group something of the member.
func (m *member) sync(ctx context.Context, req *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	req.Topic, req.Group, req.Member = m.q.topic, m.q.part("group"), m.id
	began := time.Now()
	res, err := ask[*quirev1.SyncGroupResponse](ctx, m.q, wire.TypeSyncGroupRequest, req)
	if err == nil {
		m.heard = began
	}
	return res, err
}

// errLate ends a request that is a late duplicate: the member has committed a later position since the request was
// first sent. Such a request must not follow a new generation, because the member may be processing records of the
// keys that it would give up.
var errLate = errors.New("the member has already moved past this request")

// checkLate returns errLate, and moves the member to its committed position, if res answers a late duplicate.
func (m *member) checkLate(res *quirev1.SyncGroupResponse) error {
	if res.Cursor == "" || res.Turn != m.generation {
		return nil
	}
	m.cursor, m.unsaid = res.Cursor, false
	return errLate
}

// join makes it a new member. Requests with the same non-empty idempotency key join as the same member.
func (m *member) join(ctx context.Context, name, idempotencyKey string, from *quirev1.Start) error {
	var drawn [8]byte
	_, _ = rand.Read(drawn[:]) // it never fails
	m.id = binary.LittleEndian.Uint64(drawn[:]) | 1
	if idempotencyKey != "" {
		m.id = xxh3.HashString(idempotencyKey) | 1
	}
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Join: true, Name: name, SessionMs: uint32(millis(m.session)), Start: from})
	if err == nil {
		err = m.checkLate(res)
	}
	if err == nil {
		err = m.follow(ctx)
	}
	return err
}

// alive says that the member lives, and whether it is to read something else than before.
func (m *member) alive(ctx context.Context, wait time.Duration) (changed bool, err error) {
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Turn: m.generation, HeardTurn: m.generation, WaitMs: uint32(millis(wait))})
	return err == nil && res.Cursor != "" && res.Turn != m.generation, err
}

// commit says that all is done that the member was given.
func (m *member) commit(ctx context.Context, leave bool) (changed bool, err error) {
	req := &quirev1.SyncGroupRequest{Turn: m.generation, HeardTurn: m.generation, Leave: leave}
	if m.unsaid {
		req.Cursor = m.cursor
	}
	res, err := m.sync(ctx, req)
	if err != nil {
		return false, err
	}
	m.unsaid = false
	return res.Cursor != "" && res.Turn != m.generation, m.checkLate(res)
}

// followUnlessLate is follow for a member that may have a cursor. It commits the cursor first, even if the group
// already has it, to find out whether another request has moved the member further in the meantime.
func (m *member) followUnlessLate(ctx context.Context) error {
	if m.unsaid = m.cursor != ""; m.unsaid {
		if _, err := m.commit(ctx, false); err != nil {
			return err
		}
	}
	return m.follow(ctx)
}

// follow finds out what the member is to read from now on, and says that it does: others get the rest.
func (m *member) follow(ctx context.Context) error {
	for {
		res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Turn: m.generation})
		if err != nil {
			return err
		}
		m.generation, m.cursor, m.unsaid = res.Turn, res.Cursor, false
		if changed, err := m.alive(ctx, 0); !changed || err != nil {
			return err
		}
	}
}

// read waits for records that are the member's to read.
func (m *member) read(ctx context.Context, most int, until time.Time) (d stream.Delivery, release func(), err error) {
	release = func() {}
	for {
		var at lineage.Cursor
		if m.cursor != "" {
			if at, err = lineage.Decode(m.cursor); err != nil {
				return d, nil, errToken
			}
		}
		wait := min(max(time.Until(until), 0), generationCheck, m.session/3)
		changed := false
		if len(at.KeyRanges()) == 0 { // others read all that there is
			changed, err = m.alive(ctx, wait)
		} else {
			start := stream.Start{Kind: stream.StartCursor, Cursor: m.cursor}
			d, release, err = m.q.fetch(ctx, stream.FetchRequest{Topic: m.q.topic, Start: start, MaxRecords: most}, wait)
			if err != nil {
				return d, nil, err
			}
			if found := len(d.Slices) > 0 || d.Gap != nil; found && time.Since(m.heard) < m.session {
				m.cursor, m.unsaid = d.Cursor, true
				return d, release, nil
			}
			release()
			release = func() {}
			if len(d.Slices) == 0 && d.Gap == nil && d.Cursor != m.cursor {
				m.cursor, m.unsaid = d.Cursor, true // where a range has ended, others wait for it to be left
			}
			// If it was silent for so long that others may have the records, this says so.
			changed, err = m.commit(ctx, false)
		}
		if err == nil && changed {
			err = m.followUnlessLate(ctx)
		}
		if err != nil || time.Until(until) <= 0 {
			return stream.Delivery{}, release, err
		}
	}
}

// fenced adds to an error of a member what its program is to do.
func fenced(err error) error {
	var coded *status.Error
	if errors.As(err, &coded) && coded.Code == status.MemberFenced {
		return &refusal{
			err:  coded,
			hint: "leave done out to join again; what was read and not committed comes again. A longer session leaves more time for the work",
		}
	}
	return err
}
