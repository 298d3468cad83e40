package tier

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// damage is the missing or altered object that a read has found most recently.
type damage struct {
	topic ident.TopicID
	cause string
	at    time.Time
}

// reportDamage remembers that the object is missing or altered, and returns the error for the reader.
func (r *objectReader) reportDamage(cause string) error {
	b := r.t.bucket
	b.damaged.Inc()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.damage = damage{r.segment.Topic, cause, time.Now()}
	return status.New(status.DataCorrupt, "%s: restore the object, or give up its records with `quire topic trim`", cause)
}

// Damage describes a missing or altered object that a read on this node has found within failureLifetime. The topic is
// nil if there is none. A reader that is stuck at the object keeps the report alive.
func (t *Tier) Damage() (topic *catalog.Topic, cause string) {
	t.bucket.mu.Lock()
	d := t.bucket.damage
	t.bucket.mu.Unlock()
	if time.Since(d.at) >= failureLifetime {
		return nil, ""
	}
	return t.lookup(d.topic), d.cause
}
