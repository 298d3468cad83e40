package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// consumeGroup joins a consumer group and prints its records. It commits only records that were printed and, if
// stdout is a pipe, read from the pipe; the rest are redelivered. Without --follow it stops waiting for an idle
// pipe reader after [readerIdleTimeout].
func (a *app) consumeGroup(ctx context.Context, topic string, f consumeFlags) error {
	c, err := a.dialFor(ctx, f.follow)
	if err != nil {
		return err
	}
	defer c.Close()
	opts := []client.MemberOption{client.MemberName(f.member), client.StartAt(f.from)}
	if !f.follow {
		opts = append(opts, client.PollMaxWait(time.Second))
	}
	joining, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	m, err := c.Group(topic, f.group).Join(joining, opts...)
	for status.CodeOf(err) == status.MemberFenced { // an outage outlasted the new session
		m, err = c.Group(topic, f.group).Join(joining, opts...)
	}
	if err != nil {
		return err
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	p := a.newPrinter(f, stop)
	p.isCounter = a.counterDetector(reading, c, topic)
	p.reader.unread = pipeProbe(fileOf(a.stdout))
	if !f.follow {
		p.reader.idleTimeout = readerIdleTimeout
	}
	err = p.printMember(reading, c, m, &f, a.timeout, func() (uint64, error) {
		info, err := c.Group(topic, f.group).Describe(reading)
		if err == nil && info.Paused { // no record can be read, so do not wait for any
			_, err = fmt.Fprintf(a.stderr, "the group is paused with %s remaining: see `quire group resume`\n", plural(info.Lag.Records, "record"))
			return 0, err
		}
		return info.Lag.Records, err
	})
	if e := p.flush(); e != nil {
		err = e
	}
	if err != nil && f.follow && ctx.Err() != nil {
		err = nil // an interrupt is the normal way to stop --follow
	}
	return cmp.Or(err, m.Close())
}

// otherMembersTimeout is how long an idle member waits for the group's remaining records. It is long enough for
// the session of a dead member to expire.
const otherMembersTimeout = 11 * time.Second

// printMember polls, prints and commits records until --max is reached. Without --follow it also stops when the
// group has caught up, or when it has printed as many records as the group's initial lag. lag returns the
// current lag. Without --follow, an outage that lasts longer than timeout is an error.
func (p *printer) printMember(
	ctx context.Context, c *client.Client, m *client.Member, f *consumeFlags, timeout time.Duration, lag func() (uint64, error),
) error {
	most := f.max
	if !f.follow {
		left, err := lag()
		if err != nil || left == 0 {
			return err
		}
		if most == 0 || left < most {
			most = left
		}
	}
	last := time.Now()
	for n := uint64(0); most == 0 || n < most; {
		recs, err := m.PollMax(ctx, f.pollLimit(n))
		var gap *client.GapError
		switch {
		case errors.As(err, &gap):
			err = p.gap(gap.Gap)
		case err == nil && len(recs) == 0:
			left, err := lag()
			if err != nil || left == 0 {
				return err
			}
			idle := min(time.Since(last), time.Since(c.ThrottledUntil()))
			if err := m.PollFailure(); err != nil {
				if idle > timeout {
					return err
				}
			} else if idle > otherMembersTimeout {
				_, err = fmt.Fprintf(p.stderr, "%s assigned to other members of the group\n", pluralIs(left, "remaining record"))
				return err
			}
			continue
		}
		last = time.Now()
		if err == nil {
			err = p.deliver(ctx, recs)
		}
		if err != nil {
			return err
		}
		n += uint64(len(recs))
		err = commit(ctx, f.follow, m.Commit)
		if f.follow && status.CodeOf(err) == status.MemberFenced {
			// The commit failed because this member was fenced. Only warn: the records will be redelivered, and
			// the member rejoins on the next poll.
			_, err = fmt.Fprintf(p.stderr, "quire: the last %s will be redelivered: %s\n", plural(len(recs), "record"), oneLine(err.Error()))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// commit calls try to commit the printed records. If follow is set, it retries transient errors until ctx is
// canceled.
func commit(ctx context.Context, follow bool, try func(context.Context) error) error {
	for {
		err := try(ctx)
		code := status.CodeOf(err)
		if err == nil || !follow || code == status.MemberFenced || !status.Lookup(code).Retryable {
			return err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return err
		}
	}
}

// pollLimit returns the maximum size of the next poll, given that n records have been printed, or 0 for no
// limit. A poll is committed as a whole, so it must not exceed --commit-every or the number of records that
// --max still allows.
func (f *consumeFlags) pollLimit(n uint64) int {
	const most = 1 << 20
	limit := f.every
	if f.max > 0 && (limit == 0 || f.max-n < limit) {
		limit = f.max - n
	}
	return int(min(limit, most))
}

// deliver prints recs and waits until the reader of stdout has read them.
func (p *printer) deliver(ctx context.Context, recs []record.Record) error {
	// Write the last record only after the others have been read from the pipe. If the downstream program then
	// reads the last record too, it has processed the earlier ones. A program like head stops reading once it
	// has enough.
	for _, part := range [][]record.Record{recs[:max(len(recs)-1, 0)], recs[max(len(recs)-1, 0):]} {
		if err := p.reader.writeAndWait(ctx, func() error { return p.records(part) }); err != nil {
			return err
		}
	}
	return nil
}

// records prints recs and flushes the output.
func (p *printer) records(recs []record.Record) error {
	for i := range recs {
		if err := p.record(recs[i], ""); err != nil {
			return err
		}
	}
	return p.flush()
}
