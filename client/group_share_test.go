package client_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// A group has no lag once all records are processed, even if only one member received any.
func TestGroupLagReachesZero(t *testing.T) {
	c := shared(t)
	produce := func() {
		for i := range 20 {
			if _, err := c.Produce(t.Context(), "t", record.Record{Key: []byte("one"), Value: fmt.Append(nil, i)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	var working sync.WaitGroup
	defer working.Wait()
	defer stop()
	members := []*client.Member{join(t, c), join(t, c), join(t, c), join(t, c)}
	produce() // members skip these before they start to wait
	for _, m := range members {
		working.Go(func() {
			for {
				if _, err := m.Poll(ctx); err != nil {
					return
				}
			}
		})
	}
	awaitNoLag(t, c)
	produce() // and these while they wait
	awaitNoLag(t, c)
}

func awaitNoLag(t *testing.T, c *client.Client) {
	t.Helper()
	for began := time.Now(); ; {
		info, err := c.Group("t", "g").Describe(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if info.Lag == (client.Lag{}) {
			return
		}
		if time.Since(began) > 10*time.Second { // half of the long-poll duration
			t.Fatalf("group still lags after all records were processed: %+v", info)
		}
	}
}

// A member that is slow on one record blocks only that key, not the keys that other members could read.
func TestBusyMemberReleasesOtherKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := shared(t)
		const keys = 100
		for i := range keys {
			if _, err := c.Produce(t.Context(), "t", record.Record{Key: fmt.Append(nil, i), Value: fmt.Append(nil, i)}); err != nil {
				t.Fatal(err)
			}
		}
		slow := join(t, c, client.PollMaxWait(20*time.Millisecond))
		defer slow.Close()
		first, err := slow.PollMax(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		seen := map[string]int{}
		other := join(t, c, client.PollMaxWait(20*time.Millisecond))
		defer other.Close()
		for began := time.Now(); len(seen) < keys*8/10; {
			if time.Since(began) > time.Minute {
				t.Fatalf("the other member got only %d of %d keys", len(seen), keys)
			}
			recs, err := other.Poll(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, rec := range recs {
				seen[string(rec.Value)]++
			}
		}
		if seen[string(first[0].Value)] > 0 {
			t.Error("record being processed was delivered to another member")
		}
		// When the slow member finishes, its record is committed and it continues.
		seen[string(first[0].Value)]++
		for len(seen) < keys {
			for _, m := range []*client.Member{slow, other} {
				recs, err := m.Poll(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				for _, rec := range recs {
					seen[string(rec.Value)]++
				}
			}
		}
		for v, n := range seen {
			if n > 1 {
				t.Errorf("record %s was delivered %d times, want once", v, n)
			}
		}
	})
}

// One member joins and leaves in a loop. The others keep reading, and no record is duplicated or reordered.
func TestFlappingMemberDoesNotBlockGroup(t *testing.T) {
	c := shared(t)
	g := &groupChecker{t: t, c: c, next: map[string]int{}, by: map[string]int{}}
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer g.over.Wait()
	defer stop()
	g.join(ctx, "stays")
	g.join(ctx, "stays too")
	const keys, rounds = 20, 30
	for round := 0; g.count() < keys*rounds; round++ {
		if ctx.Err() != nil {
			t.Fatalf("%d records of %d were read", g.count(), keys*rounds)
		}
		m := join(t, c)
		for key := 0; key < keys && round < rounds; key++ {
			if _, err := c.Produce(ctx, "t", record.Record{Key: fmt.Append(nil, key), Value: fmt.Append(nil, round)}); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
