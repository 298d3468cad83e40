package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func join(t *testing.T, c *client.Client, opts ...client.MemberOption) *client.Member {
	t.Helper()
	m, err := c.Group("t", "g").Join(t.Context(), opts...)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// polls returns the values of one poll.
func polls(t *testing.T, m *client.Member, most int) (vals string) {
	t.Helper()
	recs, err := m.PollMax(t.Context(), most)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range recs {
		vals += string(r.Value)
	}
	return vals
}

func write(t *testing.T, c *client.Client, values string) {
	t.Helper()
	for _, v := range strings.Split(values, "") {
		if _, err := c.Produce(t.Context(), "t", record.Record{Value: []byte(v)}); err != nil {
			t.Fatal(err)
		}
	}
}

// A closed member stops reading and leaves the group. Only its unprocessed records are redelivered.
func TestClosedMemberLeavesGroup(t *testing.T) {
	c := shared(t)
	write(t, c, "abc")
	m := join(t, c)
	for _, want := range []string{"a", "b"} {
		if got := polls(t, m, 1); got != want {
			t.Errorf("polled %q, want %q", got, want)
		}
	}
	for range 2 {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
	if recs, err := m.Poll(t.Context()); !errors.Is(err, client.ErrClosed) || len(recs) > 0 {
		t.Errorf("Poll after Close = %v, %v, want ErrClosed", recs, err)
	}
	if err := m.Commit(t.Context()); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Commit after Close = %v, want ErrClosed", err)
	}
	if info, err := c.Group("t", "g").Describe(t.Context()); err != nil || len(info.Members) > 0 || info.Lag.Records != 2 {
		t.Errorf("%+v, %v", info, err)
	}
	next := join(t, c)
	defer next.Close()
	if got := polls(t, next, 0); got != "bc" {
		t.Errorf("next member polled %q, want bc", got)
	}
}

// Close may be called at any time, including during a poll.
func TestMemberCloseEndsBlockedPoll(t *testing.T) {
	c := shared(t)
	write(t, c, "a")
	m := join(t, c)
	polled := make(chan string)
	ended := make(chan error)
	go func() {
		for {
			recs, err := m.Poll(t.Context())
			if err != nil {
				ended <- err
				return
			}
			polled <- string(recs[0].Value)
		}
	}()
	<-polled
	for { // wait for the next poll, which commits
		if info, err := c.Group("t", "g").Describe(t.Context()); err != nil {
			t.Fatal(err)
		} else if info.Lag.Records == 0 {
			break
		}
	}
	closed := make(chan error, 1)
	go func() { closed <- m.Close() }()
	if err := <-ended; !errors.Is(err, client.ErrClosed) {
		t.Error(err)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// Programs typically close their members after their context is canceled.
func TestMemberCloseCommitsAfterInterrupt(t *testing.T) {
	c := shared(t)
	write(t, c, "abc")
	ctx, interrupt := context.WithCancel(t.Context())
	m, err := c.Group("t", "g").Join(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if recs, err := m.Poll(ctx); err != nil || len(recs) != 3 {
		t.Fatalf("%v, %v", recs, err)
	}
	interrupt()
	if _, err := m.Poll(ctx); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
	if info, err := c.Group("t", "g").Describe(t.Context()); err != nil || info.Lag.Records > 0 {
		t.Errorf("%+v, %v", info, err)
	}
}

// Members must not recreate a deleted group automatically, because they would reread old records.
func TestPollFailsAfterGroupDeletion(t *testing.T) {
	for name, values := range map[string]string{"while it works": "a", "while it waits": ""} {
		t.Run(name, func(t *testing.T) {
			c := shared(t)
			m := join(t, c)
			defer m.Close()
			if values != "" {
				write(t, c, values)
				polls(t, m, 0)
			}
			ended := make(chan error, 1)
			poll := func() {
				_, err := m.Poll(t.Context())
				ended <- err
			}
			if values == "" {
				go poll()
			}
			if err := c.Group("t", "g").Delete(t.Context()); err != nil {
				t.Fatal(err)
			}
			if values != "" {
				go poll()
			}
			select {
			case err := <-ended:
				if status.CodeOf(err) != status.ReaderNotFound || !strings.Contains(err.Error(), "join again") {
					t.Error(err)
				}
			case <-time.After(30 * time.Second):
				t.Fatal("member is still polling after 30s")
			}
			write(t, c, "b")
			again := join(t, c)
			defer again.Close()
			if got := polls(t, again, 0); got != values+"b" {
				t.Errorf("recreated group polled %q, want all records", got)
			}
		})
	}
}
