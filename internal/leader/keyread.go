package leader

import (
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/reading/cache"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// Found is what an index says of a key.
type Found struct {
	// Found: the key has a value, which stands at Place, or is a counter.
	Found bool
	Place keytable.Place
	// Version and Expiry are those of a counter, or of the value that a cache has now.
	Version keytable.Version
	Expiry  ident.Timestamp
	Sum     int64
	Short   cache.Short
	// Tick: something expires between the log's time and now, which has to come into the log
	// before anybody is told (K6).
	Tick bool
}

// Find looks a key up in the committed log: the value of a version, or without one what it has now.
func (x *KeyIndex) Find(key []byte, version keytable.Version, now ident.Timestamp) (f Found) {
	switch {
	case x.Counter.Index != nil:
		s := x.Counter.Get(key)
		return Found{Found: s.Found, Version: s.Version, Expiry: s.Expiry, Sum: s.Sum, Tick: s.Tick(now)}
	case x.Log.Index != nil:
		e := x.Log.Get(key)
		if version != e.Version && version != (keytable.Version{}) {
			f.Place, f.Found = x.PlaceOfVersion(key, version)
			return f
		}
		return Found{Found: e.Version != keytable.Version{}, Place: x.PlaceOf(&e), Version: e.Version}
	case version != keytable.Version{}:
		f.Place, f.Found = x.Cache.At(key, version)
		f.Version = version
		return f
	}
	a := x.Cache.Get(key, now)
	return Found{Found: a.Found, Place: a.Item.Place, Version: a.Item.Version, Expiry: a.Item.Expiry, Short: a.Item.Short, Tick: a.Tick}
}

// FindKey looks a key up as the leader. Whether that was current is asked afterwards (R9).
func (r *Range) FindKey(key []byte, version keytable.Version) Found {
	if r.keys.Cache.Index != nil && r.breaks(ruleKeyCommitted) {
		e := r.keys.Latest(key)
		return Found{Found: e.Size > 0, Version: e.Version, Place: r.keys.PlaceOf(&e)}
	}
	f := r.keys.Find(key, version, 0)
	f.Tick = f.Expiry != 0 && f.Expiry <= r.cfg.World.Now() // most keys need no look at the clock
	if f.Tick && r.breaks(ruleKeyTick) {
		return Found{}
	}
	return f
}

// judgeCommitted judges a condition by what is committed, which K7 forbids.
func judgeCommitted(x *KeyIndex, key []byte, c cache.Condition, at ident.Timestamp) cache.Verdict {
	a := x.Cache.Get(key, at)
	none := !a.Found || a.Tick
	v := cache.Verdict{Current: a.Item.Version}
	v.Holds = (!c.Absent || none) && (c.Version == keytable.Version{} || !none && c.Version == v.Current)
	return v
}

// Currency says whether what a leader has looked up is as new as the question.
type Currency uint8

const (
	// NotLeading: this process is not the leader, or not any more.
	NotLeading Currency = iota
	// Current: nobody else can have appended.
	Current
	// AskQuorum: a majority has to confirm that.
	AskQuorum
)

// Currency is asked after the look-up, under the same hold of the lock (R9): another leader could
// have been there between the two, and this one again.
func (r *Range) Currency(byQuorum bool) Currency {
	switch {
	case r.log.State() != quorum.Serving:
		return NotLeading
	case !byQuorum && r.log.Leased(), r.breaks(ruleKeyCurrent):
		return Current
	}
	return AskQuorum
}
