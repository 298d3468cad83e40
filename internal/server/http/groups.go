package httpfront

import (
	"errors"
	"time"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// nextRequest is the body with which a consumer group member requests its next batch of records.
type nextRequest struct {
	// Member is the member's display name.
	Member string `json:"member,omitempty"`
	// Done is the cursor from the previous response. Sending it back commits the records of that response. If
	// it is empty, the client joins the group.
	Done string `json:"done,omitempty"`
	Wait string `json:"wait,omitempty"`
	Max  int    `json:"max,omitempty"`
	// From is the start position if the group does not exist yet. Session is the session timeout, which limits
	// how long the client may take to process a batch.
	From    string `json:"from,omitempty"`
	Session string `json:"session,omitempty"`
	// Transactional applies when joining. If it is set, the member can commit its batches only with transactions,
	// through the group's /commit route.
	Transactional bool `json:"transactional,omitempty"`
}

const (
	// defaultSessionTimeout applies if the request sets no session.
	defaultSessionTimeout = 30 * time.Second
	// defaultGroupBatch is the default maximum number of records per response. Their keys stay assigned to the
	// member until it commits.
	defaultGroupBatch = 100
)

// next joins the group or commits the member's previous batch, and responds with the next batch.
func (q *request) next() error {
	t := nextRequest{Max: defaultGroupBatch, Wait: "0"}
	if err := q.decodeJSON(&t); err != nil {
		return err
	}
	wait, err := durationOf("wait", t.Wait)
	if err != nil {
		return err
	}
	if t.Max < 1 || t.Max > maxRead {
		return invalid("max must be between 1 and %d, got %d", maxRead, t.Max)
	}
	until := time.Now().Add(min(wait, maxWait))
	m, err := q.joinOrCommit(&t)
	if err != nil {
		return q.interrupted(m, err)
	}
	ctx, cancel := q.waitContext()
	defer cancel()
	d, release, err := m.Read(ctx, q.fetch, t.Max, until)
	if err != nil {
		return q.interrupted(m, causeIfDone(ctx, err))
	}
	defer release()
	return q.respondBatch(m, &d)
}

func (q *request) joinOrCommit(t *nextRequest) (m *api.Member, err error) {
	if t.Done != "" {
		if m, err = q.member(t.Done); err != nil {
			return nil, err
		}
		return m, m.Commit(q.Context())
	}
	join := api.JoinRequest{
		Topic: q.topic, Group: q.pathValue("group"), Name: t.Member,
		IdempotencyKey: q.Header.Get("Idempotency-Key"), SessionTimeout: defaultSessionTimeout, Transactional: t.Transactional,
	}
	if t.Session != "" {
		if join.SessionTimeout, err = durationOf("session", t.Session); err != nil {
			return nil, err
		}
	}
	if join.From, err = q.parseGroupStart(t.From); err != nil {
		return nil, err
	}
	return q.session.Groups().Join(q.Context(), join)
}

func (q *request) member(token string) (*api.Member, error) {
	return q.session.Groups().Member(q.topic, q.pathValue("group"), token)
}

// interrupted handles an error of a request for a group's next batch. Two cases are answered as a success, with
// no records and a token for the member's position: a delayed duplicate request, and a wait ended by the
// server's shutdown.
func (q *request) interrupted(m *api.Member, err error) error {
	if errors.Is(err, api.ErrLate) || errors.Is(err, errDraining) {
		return q.respondBatch(m, &api.Delivery{})
	}
	return fenced(err)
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

// respondBatch sends a member's records, followed by the token for its next request.
func (q *request) respondBatch(m *api.Member, d *api.Delivery) error {
	token := m.Token()
	q.w.Header().Set("Content-Type", linesType)
	q.setCursorHeader(token)
	out := newLineWriter(q.w)
	defer out.release()
	out.ids = true
	if err := out.delivery(d); err != nil {
		return err
	}
	out.cursor(token, false)
	return out.flush()
}

// parseGroupStart parses a start position for a group. It returns nil for an empty string.
func (q *request) parseGroupStart(text string) (*quirev1.Start, error) {
	if text == "" {
		return nil, nil
	}
	s, err := q.parseStart(text)
	switch {
	case err != nil:
		return nil, err
	case s.Kind == api.StartEnd:
		return &quirev1.Start{At: &quirev1.Start_End{End: true}}, nil
	case s.Kind == api.StartTime:
		return &quirev1.Start{At: &quirev1.Start_TimeUs{TimeUs: int64(s.Time)}}, nil
	case s.Kind == api.StartCursor:
		return &quirev1.Start{At: &quirev1.Start_Cursor{Cursor: s.Cursor}}, nil
	}
	return &quirev1.Start{At: &quirev1.Start_Beginning{Beginning: true}}, nil
}

// leaveRequest is the body of a request to leave a group.
type leaveRequest struct {
	Done string `json:"done"`
	// Commit, if false, leaves the records of the previous response uncommitted.
	Commit *bool `json:"commit,omitempty"`
}

// leave commits the member's last batch and removes it from the group, so that its keys are reassigned
// immediately.
func (q *request) leave() error {
	var f leaveRequest
	if err := q.decodeJSON(&f); err != nil {
		return err
	}
	m, err := q.member(f.Done)
	if err != nil {
		return err
	}
	return q.noContent(fenced(m.Leave(q.Context(), f.Commit == nil || *f.Commit)))
}

// heartbeat is the body of a heartbeat request.
type heartbeat struct {
	// Done is the cursor of the previous response.
	Done string `json:"done"`
}

// heartbeat renews a member's session while it processes a batch. It commits nothing.
func (q *request) heartbeat() error {
	var h heartbeat
	if err := q.decodeJSON(&h); err != nil {
		return err
	}
	m, err := q.member(h.Done)
	if err != nil {
		return err
	}
	return q.noContent(fenced(m.Heartbeat(q.Context())))
}

func (q *request) groups() error { return q.listNames(q.session.Groups().List) }

func (q *request) describeGroup() error { return q.describeGroupOf(false) }

func (q *request) describeKafkaGroup() error { return q.describeGroupOf(true) }

func (q *request) describeGroupOf(kafka bool) error {
	d, err := q.session.Groups().Describe(q.Context(), &quirev1.DescribeGroupRequest{
		Topic: q.topic, Group: q.pathValue("group"), Kafka: kafka,
	})
	if err != nil {
		return err
	}
	return q.writeJSON(view.GroupOf(d))
}

// resetRequest is the body of a request that moves a group or queue to a new position.
type resetRequest struct {
	To string `json:"to"`
}

func (q *request) resetGroup() error {
	start, err := q.resetTarget()
	if err != nil {
		return err
	}
	dryRun, err := q.flag("dry-run")
	if err != nil {
		return err
	}
	if dryRun {
		return q.run(&quirev1.PreviewResetRequest{Topic: q.topic, Group: q.pathValue("group"), Start: start})
	}
	res, err := q.session.Groups().Reset(q.Context(), &quirev1.ResetGroupRequest{
		Topic: q.topic, Group: q.pathValue("group"), Start: start,
	})
	if err != nil {
		return err
	}
	out := newLineWriter(q.w)
	defer out.release()
	q.w.Header().Set("Content-Type", "application/json")
	out.cursor(res.Cursor, false)
	return out.flush()
}
