package httpfront

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// turn is what a member of a group says each time that it asks for records.
type turn struct {
	// Member is what people see of it.
	Member string `json:"member,omitempty"`
	// Done is the cursor of the last answer: all that was in it is done. Without it the program joins the group.
	Done string `json:"done,omitempty"`
	Wait string `json:"wait,omitempty"`
	Max  int    `json:"max,omitempty"`
	// From is where the group begins if there is none, and Session for how long the program may work on an answer.
	From    string `json:"from,omitempty"`
	Session string `json:"session,omitempty"`
}

const (
	// defaultSession is for how long a program may work on an answer unless it says otherwise.
	defaultSession = 30 * time.Second
	// defaultTurn is how many records a member gets unless it says otherwise. Their keys are its own until it is done.
	defaultTurn = 100
)

// next commits what a member of a group is done with, and gives it more records.
func (q *request) next() error {
	t := turn{Max: defaultTurn, Wait: "0"}
	if err := q.object(&t); err != nil {
		return err
	}
	wait, err := durationOf("wait", t.Wait)
	if err != nil {
		return err
	}
	if t.Max < 1 || t.Max > maxRead {
		return invalid("max is %d, and has to be from 1 to %d", t.Max, maxRead)
	}
	ctx, cancel := q.waiting()
	defer cancel()
	until := time.Now().Add(min(wait, maxWait))
	m := &member{q: q, session: defaultSession}
	if t.Done == "" {
		if t.Session != "" {
			if m.session, err = durationOf("session", t.Session); err != nil {
				return err
			}
		}
		from, err := beginning(t.From)
		if err != nil {
			return err
		}
		if err := m.join(ctx, t.Member, q.Header.Get("Idempotency-Key"), from); err != nil {
			return q.interrupted(m, err)
		}
	} else {
		if m, err = memberOf(q, t.Done); err != nil {
			return err
		}
		changed, err := m.commit(ctx, false)
		if err == nil && changed {
			err = m.followUnlessLate(ctx)
		}
		if err != nil {
			return q.interrupted(m, err)
		}
	}
	d, release, err := m.read(ctx, t.Max, until)
	if err != nil {
		return q.interrupted(m, err)
	}
	defer release()
	return q.given(m, &d)
}

// interrupted ends a next request that failed with err. A late duplicate succeeds, with no records and a token for
// the member's committed position.
func (q *request) interrupted(m *member, err error) error {
	if errors.Is(err, errLate) {
		return q.given(m, &stream.Delivery{})
	}
	return fenced(err)
}

// given answers with the records of a member, and the token for its next request.
func (q *request) given(m *member, d *stream.Delivery) error {
	token := m.token()
	q.w.Header().Set("Content-Type", linesType)
	q.cursor(token)
	out := newLines(q.w)
	defer out.end()
	out.ids = true
	if err := out.delivery(d); err != nil {
		return err
	}
	out.cursor(token, false)
	return out.flush()
}

// beginning is a place as a group is told it.
func beginning(text string) (*quirev1.Start, error) {
	if text == "" {
		return nil, nil
	}
	s, err := startOf(text)
	switch {
	case err != nil:
		return nil, err
	case s.Kind == stream.StartEnd:
		return &quirev1.Start{At: &quirev1.Start_End{End: true}}, nil
	case s.Kind == stream.StartTime:
		return &quirev1.Start{At: &quirev1.Start_TimeUs{TimeUs: int64(s.Time)}}, nil
	case s.Kind == stream.StartCursor:
		return &quirev1.Start{At: &quirev1.Start_Cursor{Cursor: s.Cursor}}, nil
	}
	return &quirev1.Start{At: &quirev1.Start_Beginning{Beginning: true}}, nil
}

// farewell is what a member says when it leaves.
type farewell struct {
	Done string `json:"done"`
	// Commit, if false, leaves the records of the last answer uncommitted.
	Commit *bool `json:"commit,omitempty"`
}

// leave commits what a member is done with, and takes it out of its group, so that others get the rest at once.
func (q *request) leave() error {
	var f farewell
	if err := q.object(&f); err != nil {
		return err
	}
	m, err := memberOf(q, f.Done)
	if err != nil {
		return err
	}
	if f.Commit != nil && !*f.Commit {
		m.unsaid = false
	}
	if _, err := m.commit(q.Context(), true); err != nil {
		return fenced(err)
	}
	q.w.WriteHeader(http.StatusNoContent)
	return nil
}

// heartbeat is the body of a heartbeat request.
type heartbeat struct {
	// Done is the cursor of the last answer.
	Done string `json:"done"`
}

// heartbeat renews a member's session while it processes a batch. It commits nothing.
func (q *request) heartbeat() error {
	var h heartbeat
	if err := q.object(&h); err != nil {
		return err
	}
	m, err := memberOf(q, h.Done)
	if err != nil {
		return err
	}
	if _, err := m.alive(q.Context(), 0); err != nil {
		return fenced(err)
	}
	q.w.WriteHeader(http.StatusNoContent)
	return nil
}

func (q *request) groups() error { return q.readers(false) }

func (q *request) deleteGroup() error {
	return q.forget(&quirev1.DeleteReaderRequest{Topic: q.topic, Group: q.part("group")})
}

// lag is how far a reader is behind.
type lag struct {
	Records uint64  `json:"lag_records"`
	Seconds float64 `json:"lag_seconds"`
}

type memberInfo struct {
	Member string `json:"member"`
	Parts  uint32 `json:"parts"`
	lag
}

type groupInfo struct {
	lag
	Cursor  string       `json:"cursor"`
	Members []memberInfo `json:"members"`
}

func lagOf(l *quirev1.Lag) lag { return lag{l.GetRecords(), since(l.GetOldestUs())} }

func (q *request) describeGroup() error {
	d, err := ask[*quirev1.DescribeGroupResponse](q.Context(), q, wire.TypeDescribeGroupRequest, &quirev1.DescribeGroupRequest{
		Topic: q.topic, Group: q.part("group"),
	})
	if err != nil {
		return err
	}
	out := groupInfo{lag: lagOf(d.Lag), Cursor: d.Cursor, Members: []memberInfo{}}
	for _, m := range d.Members {
		shown := m.Name
		if shown == "" {
			shown = fmt.Sprintf("%x", m.Member)
		}
		out.Members = append(out.Members, memberInfo{shown, m.Parts, lagOf(m.Lag)})
	}
	return q.tell(out)
}

// place is where a group is to go on.
type place struct {
	To string `json:"to"`
}

func (q *request) resetGroup() error {
	var p place
	if err := q.object(&p); err != nil {
		return err
	}
	if p.To == "" {
		return invalid("the body does not say where the group is to go on: to is start, end, a time or a cursor")
	}
	start, err := beginning(p.To)
	if err != nil {
		return err
	}
	res, err := ask[*quirev1.ResetGroupResponse](q.Context(), q, wire.TypeResetGroupRequest, &quirev1.ResetGroupRequest{
		Topic: q.topic, Group: q.part("group"), Start: start,
	})
	if err != nil {
		return err
	}
	out := newLines(q.w)
	defer out.end()
	q.w.Header().Set("Content-Type", "application/json")
	out.cursor(res.Cursor, false)
	return out.flush()
}
