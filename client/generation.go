package client

import (
	"math"
	"time"
)

// With one of Kafka's partitioners, all attempts of a batch must be divided among the same partitions, which a generation names. A batch
// with an unknown outcome is therefore bound to its generation, and misplaces its keys if that is outdated. So a producer sends only a
// generation that a broker has recently confirmed. Otherwise it asks, with one that cannot be accepted.
const (
	// askGeneration is rejected by topics with such a partitioner, and ignored by all others.
	askGeneration      = math.MaxUint32
	generationLifetime = 5 * time.Second
)

// knownGeneration is a topic's generation, and a time at which it was current.
type knownGeneration struct {
	number uint32
	at     time.Time
}

// chooseGeneration prepares the next attempt of k. The caller must hold p.mu.
func (p *Producer) chooseGeneration(k *producerBatch) {
	switch {
	case !k.ambiguousSince.IsZero() && k.generation != askGeneration:
		k.keepGeneration = true
	case k.rejection != nil && generationOf(k.rejection) > 0:
		// Without keepGeneration, no batch would pass while many partitions are being added.
		k.generation, k.keepGeneration = p.generation.number, true
	case time.Since(p.generation.at) < generationLifetime:
		k.generation, k.keepGeneration = p.generation.number, false
	default:
		k.generation, k.keepGeneration = askGeneration, false
	}
}

// confirmGeneration notes that a broker has accepted k. The caller must hold p.mu.
func (p *Producer) confirmGeneration(k *producerBatch) {
	if !k.keepGeneration && k.generation == p.generation.number {
		p.generation.at = k.tried
	}
}
