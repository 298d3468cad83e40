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

// consumeGroup prints what a member of a group reads. It commits what was printed, and what the reader
// of a pipe has not taken was not: another member prints it. Without --follow a reader that reads nothing
// is not waited for, see [readerIdle].
func (a *app) consumeGroup(ctx context.Context, topic string, f consumeFlags) error {
	c, err := a.dialFor(ctx, f.follow)
	if err != nil {
		return err
	}
	defer c.Close()
	opts := []client.MemberOption{client.MemberName(f.member), client.BeginAt(f.from)}
	if !f.follow {
		opts = append(opts, client.PollWait(time.Second))
	}
	joining, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	m, err := c.Join(joining, topic, f.group, opts...)
	if err != nil {
		return err
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	p := a.newPrinter(f, stop)
	p.isCounter = a.counterDetector(reading, c, topic)
	p.reader.unread = unreadOf(fileOf(a.stdout))
	if !f.follow {
		p.reader.patience = readerIdle
	}
	err = p.printMember(reading, c, m, &f, func() (uint64, error) {
		info, err := c.DescribeGroup(reading, topic, f.group)
		return info.Lag.Records, err
	})
	if e := p.flush(); e != nil {
		err = e
	}
	if err != nil && f.follow && ctx.Err() != nil {
		err = nil // an interrupt is the usual end of --follow
	}
	return cmp.Or(err, m.Close())
}

// othersLeft is how long a member waits for what others read of its group: until they have, or are
// taken for dead.
const othersLeft = 11 * time.Second

// printMember prints records until there are enough. Without --follow it ends when the group has read
// as many as it had not when it began; behind says how many it has not now.
func (p *printer) printMember(ctx context.Context, c *client.Client, m *client.Member, f *consumeFlags, behind func() (uint64, error)) error {
	most := f.max
	if !f.follow {
		left, err := behind()
		if err != nil || left == 0 {
			return err
		}
		if most == 0 || left < most {
			most = left
		}
	}
	last := time.Now()
	for n := uint64(0); most == 0 || n < most; {
		recs, err := m.PollMax(ctx, f.atOnce(n))
		var gap *client.GapError
		switch {
		case errors.As(err, &gap):
			err = p.gap(gap.Gap)
		case err == nil && len(recs) == 0:
			left, err := behind()
			if err != nil || left == 0 {
				return err
			}
			if min(time.Since(last), time.Since(c.ThrottledUntil())) > othersLeft {
				_, err = fmt.Fprintf(p.stderr, "%d records are left to other members of the group\n", left)
				return err
			}
			continue
		}
		last = time.Now()
		if err == nil {
			err = p.hand(ctx, recs)
		}
		if err != nil {
			return err
		}
		n += uint64(len(recs))
		err = commit(ctx, f.follow, m.Commit)
		if f.follow && status.CodeOf(err) == status.MemberFenced {
			// Another member prints them again, and this one joins again.
			_, err = fmt.Fprintf(p.stderr, "quire: the last %d records come again: %s\n", len(recs), oneLine(err.Error()))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// commit commits what was printed. Where somebody follows, it tries for as long as a broker is away.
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

// atOnce is how many records a poll may bring after n of them: each poll is committed as a whole. 0 is
// no limit.
func (f *consumeFlags) atOnce(n uint64) int {
	const most = 1 << 20
	limit := f.every
	if f.max > 0 && (limit == 0 || f.max-n < limit) {
		limit = f.max - n
	}
	return int(min(limit, most))
}

// hand prints records, and returns when they have reached whoever reads them.
func (p *printer) hand(ctx context.Context, recs []record.Record) error {
	// The last record goes out when those before it have been read. Who reads on has done with them; a
	// head that has enough reads no more.
	for _, part := range [][]record.Record{recs[:max(len(recs)-1, 0)], recs[max(len(recs)-1, 0):]} {
		if err := p.reader.take(ctx, func() error { return p.records(part) }); err != nil {
			return err
		}
	}
	return nil
}

// records prints records at once.
func (p *printer) records(recs []record.Record) error {
	for i := range recs {
		if err := p.record(recs[i], ""); err != nil {
			return err
		}
	}
	return p.flush()
}
