package queue

import (
	"cmp"
	"encoding/binary"
	"math"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/varint"
)

const (
	// MaxBackoff is the upper limit of Settings.Backoff, and where it stops doubling without a Settings.BackoffCap.
	MaxBackoff = time.Hour
	// MaxBackoffCap is the upper limit of Settings.BackoffCap.
	MaxBackoffCap = 30 * 24 * time.Hour
	// Jitter lengthens a delay by up to one part in jitterDivisor.
	jitterDivisor = 5
)

// Delay is a consumer's input to the delay of a retry.
type Delay struct {
	// Named is a delay that the job's handler has chosen, so it gets no jitter. The queue's backoff applies if that is longer.
	Named time.Duration
	// Default takes the place of the backoff in a queue that has none, unless Named is set.
	Default time.Duration
}

// retryDelay returns how long r waits after its current attempt has failed.
func (s *Settings) retryDelay(r *record, d Delay) time.Duration {
	// Without a cap, jitter may exceed MaxBackoff, so that no retry comes earlier than its backoff.
	limit := cmp.Or(s.BackoffCap, math.MaxInt64)
	switch {
	case s.Backoff > 0:
		policy := backoff.Policy{Min: s.Backoff, Max: cmp.Or(s.BackoffCap, MaxBackoff)}
		return max(d.Named, r.addJitter(policy.Delay(int(min(r.attempts, math.MaxInt32))), limit))
	case d.Named == 0 && d.Default > 0:
		return r.addJitter(d.Default, limit)
	}
	return d.Named
}

// addJitter lengthens a delay by a pseudo-random amount, which depends only on the record and its attempt. Near the limit, the
// whole interval of results moves down. Cutting it off instead would give all jobs that have reached the limit the same delay.
func (r *record) addJitter(delay, limit time.Duration) time.Duration {
	shortest := min(delay, limit-limit/(jitterDivisor+1))
	var room [3 * binary.MaxVarintLen64]byte
	seed := binary.AppendUvarint(binary.AppendUvarint(room[:0], uint64(r.place.Range)), uint64(r.place.Offset))
	jitter := xxh3.Hash(binary.AppendUvarint(seed, uint64(r.attempts))) % uint64(shortest/jitterDivisor+1)
	return min(shortest+time.Duration(jitter), limit)
}

func appendBackoffCap(b []byte, s *State, _ moment) []byte {
	if s.BackoffCap == 0 {
		return b
	}
	return binary.AppendUvarint(b, uint64(s.BackoffCap.Milliseconds()))
}

func loadBackoffCap(in *varint.Scanner, s *State, _ moment) {
	s.BackoffCap = time.Duration(min(in.Uvarint(), uint64(MaxBackoffCap.Milliseconds()))) * time.Millisecond
}
