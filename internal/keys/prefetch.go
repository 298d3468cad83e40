package keys

import (
	"runtime"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/topics"
)

// Prefetch makes the reads of up to keytable.PrefetchKeys keys cheaper that follow at once. It changes their order.
func (k *Keys) Prefetch(topic string, keys [][]byte) {
	t, err := k.base.Lookup(topic)
	if err != nil {
		return
	}
	var room [keytable.PrefetchKeys]ident.Position
	at := room[:len(keys)]
	for i, key := range keys {
		at[i] = keyspace.PositionOf(key)
	}
	k.values.prefetch(t, at)
	for len(keys) > 0 {
		r, n := t.ActiveRange(at[0]), 1
		for i := 1; i < len(keys); i++ {
			if t.ActiveRange(at[i]) == r {
				keys[n], keys[i], at[n], at[i] = keys[i], keys[n], at[i], at[n]
				n++
			}
		}
		if part := r.Part(); part != nil && n > 1 {
			part.Lock()
			if index := r.Keys(); index != nil {
				index.Prefetch(n, func(i int) []byte { return keys[i] })
			}
			part.Leave()
		}
		keys, at = keys[n:], at[n:]
	}
}

// prefetch loads the buckets of some keys and then their values, as keytable.Index.Prefetch does.
func (c *values) prefetch(t *topics.Topic, at []ident.Position) {
	var buckets [keytable.PrefetchKeys]*bucket
	var tags [keytable.PrefetchKeys]uint16
	var slots [keytable.PrefetchKeys]slot
	var sum byte
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range at {
		buckets[i], tags[i] = c.bucket(valueOf(t, at[i], keytable.Version{}))
	}
	for i := range at {
		sum += byte(buckets[i][0].tag)
	}
	for i := range at {
		slots[i] = *buckets[i].find(tags[i])
	}
	for _, s := range slots[:len(at)] {
		if s.chunk > c.dropped {
			b := c.chunks[s.chunk-c.dropped-1][s.offset:]
			sum += b[0] + b[valueHead-1]
		}
	}
	runtime.KeepAlive(sum)
}
