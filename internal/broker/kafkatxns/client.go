package kafkatxns

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// maxRememberedParticipants limits the entry that a Client keeps between requests.
const maxRememberedParticipants = 128

// Client serves the transactional producers of one connection. It is not safe for concurrent use.
type Client struct {
	s    *Service
	conn kafkatxn.Conn
	// last is the entry after the previous request. While its producer is undisturbed, no request needs a read.
	last stored
}

// NewClient returns the Client for a connection, whose ID must be unique in the cluster.
func (s *Service) NewClient(id uint64) *Client { return &Client{s: s, conn: kafkatxn.Conn{ID: id}} }

// Init ends the ID's last transaction, and returns a new instance of its producer. The arguments are those of kafkatxn.Init.
func (c *Client) Init(ctx context.Context, n kafkatxn.Name, from kafkatxn.Instance, timeout time.Duration, fresh int64) (kafkatxn.Instance, error) {
	q := kafkatxn.Init{Caller: c.caller(from), Timeout: timeout, Fresh: fresh}
	if err := q.Check(); err != nil {
		return kafkatxn.NoInstance, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	e, err := c.updateFinished(ctx, change{name: n, outcome: fenced, apply: func(e kafkatxn.Entry, env kafkatxn.Env) (kafkatxn.Entry, error) {
		return e.Init(q, env)
	}})
	if err != nil {
		return kafkatxn.NoInstance, err
	}
	return e.Instance(), nil
}

// Add returns once the participants accept the producer's writes. Groups must come last in the list.
func (c *Client) Add(ctx context.Context, n kafkatxn.Name, from kafkatxn.Instance, added []kafkatxn.Participant) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	e, err := c.updateFinished(ctx, change{name: n, apply: func(e kafkatxn.Entry, env kafkatxn.Env) (kafkatxn.Entry, error) {
		return e.Add(c.caller(from), added, env)
	}})
	if errors.Is(err, kafkatxn.ErrTooLarge) {
		c.s.cfg.OnLimit(sizeLimit)
	}
	if err != nil {
		return err
	}
	return c.s.send(ctx, e.Txn, kafkatxn.Begin, added)
}

// End commits or aborts the open transaction, and returns once all its participants have the marker.
func (c *Client) End(ctx context.Context, n kafkatxn.Name, from kafkatxn.Instance, commit bool) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	marker, outcome := kafkatxn.Abort, aborted
	if commit {
		marker, outcome = kafkatxn.Commit, committed
	}
	_, err := c.update(ctx, change{name: n, outcome: outcome, apply: func(e kafkatxn.Entry, env kafkatxn.Env) (kafkatxn.Entry, error) {
		return e.End(c.caller(from), marker, env)
	}})
	return err
}

func (c *Client) caller(from kafkatxn.Instance) kafkatxn.Caller {
	return kafkatxn.Caller{Instance: from, Conn: &c.conn}
}

// update applies a change and returns its result. If that is decided, it also completes the transaction.
func (c *Client) update(ctx context.Context, ch change) (kafkatxn.Entry, error) {
	ch.guess, c.last = c.last, stored{}
	e, err := c.s.update(ctx, ch)
	switch {
	case errors.Is(err, kafkatxn.ErrOtherConnection):
		c.conn.Challenge(e.Entry)
	case err != nil:
	case e.Decided():
		c.last, err = c.s.complete(ctx, e)
	case len(e.Participants) <= maxRememberedParticipants:
		c.last = e
	}
	return e.Entry, err
}

// updateFinished is like update for a change that must wait until the previous transaction is finished.
func (c *Client) updateFinished(ctx context.Context, ch change) (kafkatxn.Entry, error) {
	for {
		if e, err := c.update(ctx, ch); err != nil || !e.Decided() {
			return e, err
		}
	}
}
