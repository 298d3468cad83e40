package queue

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// A queue tracks its consumers only so that operators can list them. The list is not persisted and does not
// affect delivery.
const (
	// MaxConsumers limits the consumers that a queue lists. Further ones are served without being named.
	MaxConsumers = 1000
	// ConsumerTimeout is how long a consumer without leases is listed after its last claim.
	ConsumerTimeout = 30 * time.Second
)

// ConsumerID identifies a consumer within one State. 0 means an unknown consumer.
type ConsumerID uint32

// Consumer describes a client that claims records.
type Consumer struct {
	Name      string
	Leases    int
	LastClaim time.Duration
	id        ConsumerID
}

// SeeConsumer records that the named consumer is asking for records, and returns its ID for ClaimFor.
func (s *State) SeeConsumer(now time.Duration, name string) ConsumerID {
	c := s.consumers[name]
	if c == nil {
		if len(s.consumers) == MaxConsumers {
			return 0
		}
		if s.consumers == nil {
			s.consumers = map[string]*Consumer{}
		}
		s.lastConsumer++
		c = &Consumer{Name: name, id: s.lastConsumer}
		s.consumers[name] = c
	}
	c.LastClaim = now
	return c.id
}

// ExpireConsumers forgets the consumers that hold no lease and have not claimed for ConsumerTimeout.
func (s *State) ExpireConsumers(now time.Duration) {
	var leases map[ConsumerID]int
	maps.DeleteFunc(s.consumers, func(_ string, c *Consumer) bool {
		if now-c.LastClaim < ConsumerTimeout {
			return false
		}
		if leases == nil {
			leases = s.countLeases()
		}
		return leases[c.id] == 0
	})
}

func (s *State) countLeases() map[ConsumerID]int {
	leases := map[ConsumerID]int{}
	for _, r := range s.timed {
		if r.phase == leased {
			leases[r.holder]++
		}
	}
	return leases
}

// Consumers returns the known consumers, sorted by name.
func (s *State) Consumers() (list []Consumer) {
	leases := s.countLeases()
	for _, name := range slices.Sorted(maps.Keys(s.consumers)) {
		c := *s.consumers[name]
		c.Leases = leases[c.id]
		list = append(list, c)
	}
	return list
}

func comparePlaces(a, b keyindex.Place) int {
	return cmp.Or(cmp.Compare(a.Range, b.Range), cmp.Compare(a.Offset, b.Offset))
}
