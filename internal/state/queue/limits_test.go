package queue

import (
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestRateHoldsInEveryWindow(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		rate := RateLimit{rapid.Uint32Range(1, 20).Draw(rt, "count"), time.Second}
		s, now := queueOf(Settings{Limits: Limits{MaxRate: rate}}, 500), time.Millisecond
		var delivered []time.Duration
		since := func(at time.Duration) int {
			i, _ := slices.BinarySearch(delivered, at+1)
			return len(delivered) - i
		}
		for range 60 {
			now += time.Duration(rapid.SampledFrom([]int{0, 1, 10, 300, 1000}).Draw(rt, "ms")) * time.Millisecond
			want := rapid.IntRange(1, 8).Draw(rt, "max")
			leases := s.Claim(now, want, time.Hour, anything)
			if len(leases) < want && since(now-rate.Period-rate.Period/windowSlots)+len(leases) < int(rate.Count) {
				rt.Fatalf("at %v, claimed %d of %d after %v", now, len(leases), want, delivered)
			}
			switch rapid.IntRange(0, 5).Draw(rt, "then") {
			case 0:
				s.Undo(leases)
				leases = nil
			case 1:
				s = reload(t, s, now, rapid.Bool().Draw(rt, "planned"))
			}
			if delivered = append(delivered, slices.Repeat([]time.Duration{now}, len(leases))...); since(now-rate.Period) > int(rate.Count) {
				rt.Fatalf("deliveries at %v exceed %v", delivered, rate)
			}
		}
	})
}

func TestLimitedClaimWakesWhenItMayProceed(t *testing.T) {
	const now = time.Second
	for want, limits := range map[time.Duration]Limits{
		now + 3*time.Second: {MaxRate: RateLimit{2, 3 * time.Second}},
		now + 7*time.Second: {MaxConcurrency: 2},
	} {
		s := queueOf(Settings{Limits: limits}, 10)
		d, c := NewDispatcher(s), Claim{Max: 5, Deadline: time.Minute}
		leases := s.Claim(now, 5, 7*time.Second, anything)
		if step := d.Next(&c, Conditions{Now: now}); len(leases) != 2 || step != (Step{Action: Wait, WakeAt: want}) || s.Holds(now).Limit == NoLimit {
			t.Errorf("%+v: %d leases, and then %+v", limits, len(leases), step)
		}
		mark := d.Mark()
		if s.Ack(now, leases[0]); d.Unblocked(mark) != (limits.MaxConcurrency > 0) {
			t.Errorf("%+v: Unblocked = %v after an ack", limits, d.Unblocked(mark))
		}
		if step := d.Next(&c, Conditions{Now: want}); step.Action != Deliver {
			t.Errorf("%+v: %+v at the end of the wait", limits, step)
		}
	}
}

func TestConcurrencyCountsLeasesOfFailedCoordinator(t *testing.T) {
	s := queueOf(Settings{Limits: Limits{MaxConcurrency: 3}}, 10)
	old := s.Claim(time.Second, 10, time.Minute, anything)
	s = reload(t, s, time.Second, true)
	for range 2 {
		s = reload(t, s, 2*time.Second, false)
	}
	claim := func(now time.Duration, want int) {
		t.Helper()
		if got := s.Claim(now, 10, time.Hour, anything); len(got) != want {
			t.Fatalf("at %v, claimed %d records, want %d", now, len(got), want)
		}
	}
	claim(3*time.Second, 0)
	old[1].Since = 0
	s.Ack(3*time.Second, old[1])
	claim(3*time.Second, 1)
	claim(62*time.Second, 2)
}

func TestSharesNeverExceedLimitAndStarveNoShard(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit, d := rapid.Uint32Range(1, 30).Draw(t, "limit"), divider{}
		shards := make([]demand, rapid.IntRange(2, MaxParts).Draw(t, "shards"))
		step := func() (total uint32) {
			before := slices.Clone(shards)
			d.step(limit, shards)
			for i, sh := range shards { // a shard may still go by its old share
				total += max(sh.share, before[i].share, sh.used)
			}
			if total > limit {
				t.Fatalf("%v follow %v", shards, before)
			}
			return total
		}
		for range 20 {
			for i := range shards {
				sh := &shards[i]
				sh.used, sh.waiting = rapid.Uint32Range(0, max(sh.used, sh.share)).Draw(t, "used"), rapid.Bool().Draw(t, "waiting")
			}
			step()
		}
		served := make([]bool, len(shards))
		for range 3 * len(shards) {
			for i := range shards {
				shards[i].used, served[i] = 0, served[i] || shards[i].share > 0
			}
			step()
		}
		for i, sh := range shards {
			if sh.waiting && !served[i] {
				t.Fatalf("shard %d of %v starves", i, shards)
			}
		}
	})
}

func TestOnlyBusyShardGetsWholeLimit(t *testing.T) {
	d, shards := divider{}, []demand{{share: 4}, {share: 4, waiting: true}, {share: 4}}
	d.step(12, shards)
	if d.step(12, shards); shards[1].share != 12 {
		t.Errorf("shares are %v", shards)
	}
}

// limitedExample returns a stored state with limits, suspects and a lease.
func limitedExample(t testing.TB) []byte {
	s := queueOf(Settings{MaxAttempts: 5, Limits: Limits{4, RateLimit{100, time.Minute}}}, 4)
	now := loseLeases(t, s, loseLeases(t, s, time.Second, 2), 2)
	s.Claim(now, 1, time.Minute, anything)
	return s.Store(nil, now, testDay)
}

func TestMarksAndLimitsKeepTheirFormat(t *testing.T) {
	golden, err := os.ReadFile("testdata/limits.hex")
	if got := hex.EncodeToString(limitedExample(t)); err != nil || got != strings.TrimSpace(string(golden)) {
		t.Errorf("the state is encoded as %s, %v", got, err)
	}
}

func TestClaimsHeldUpBySlowWriteDoNotBurst(t *testing.T) {
	s := queueOf(Settings{Limits: Limits{MaxRate: RateLimit{2, time.Second}}}, 10)
	first, second := s.Claim(time.Second, 2, time.Minute, anything), s.Claim(2*time.Second, 2, time.Minute, anything)
	const now = 5 * time.Second
	if a, b := s.Redate(now, first), s.Redate(now, second); a != 2 || b != 0 {
		t.Fatalf("%d and %d deliveries are allowed at once, want 2 and 0", a, b)
	}
	if s.Undo(second); len(s.Claim(now, 2, time.Minute, anything)) > 0 {
		t.Error("undoing the refused leases has made room")
	}
}
