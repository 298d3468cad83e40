package tiering

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Two clusters can come to use the same objects in two ways, and each leaves a sign in the bucket that stops
// deletions:
//
//   - A restored cluster has an owner ID of its own, and inherits objects from the original. It writes a marker
//     below the original's ID for as long as it refers to any of them.
//   - A cluster that was started from a copy of the disks has the same owner ID as the original. Both keep writing
//     new random values to the same heartbeat object, so each soon finds a value that its catalog does not know.
//
// Neither sign is immediate. The grace period covers the delay.

// HeartbeatKey returns the name of an owner's heartbeat object.
func HeartbeatKey(owner ident.Incarnation) string { return owner.String() + "/heartbeat" }

// HeirsPrefix returns the prefix of the markers of the clusters that have inherited objects from an owner.
func HeirsPrefix(owner ident.Incarnation) string { return owner.String() + "/heirs/" }

// HeirKey returns the name of the marker object that the cluster heir writes to keep the cluster owner from deleting
// the objects that heir has inherited.
func HeirKey(owner, heir ident.Incarnation) string { return HeirsPrefix(owner) + heir.String() }

// Claim returns the command that records this node's bucket and a new owner ID in the catalog. It returns false if the
// cluster already has an owner ID in that bucket, or must keep using another bucket. inUse is true if any topic is
// tiered or any object is in the catalog. The caller must write the heartbeat object before it proposes the command, so
// that a bucket that does not work is never recorded.
func (e *Env) Claim(inUse bool, owner, heartbeat, token ident.Incarnation) (catalog.PutBucket, bool) {
	b := e.Bucket
	moved := b.Location != e.Location
	if moved && b.Location != "" && inUse || !moved && !b.Owner.IsZero() {
		return catalog.PutBucket{}, false
	}
	next := catalog.Bucket{Location: e.Location, Owner: owner, Heartbeats: []ident.Incarnation{heartbeat}, Token: token}
	next.Predecessors = b.Predecessors
	if !moved {
		next.Adopted = b.Adopted
	}
	return catalog.PutBucket{Bucket: next, Before: b.Token}, true
}

// Heartbeat returns the value to write to the heartbeat object next. found is the object's current contents, or empty
// if it does not exist. If cmd is not nil, it must be applied before the write. The catalog must have been synced after
// the object was read, or a newer heartbeat from another node would seem to come from another cluster.
func (e *Env) Heartbeat(found string, random, token ident.Incarnation) (write ident.Incarnation, cmd catalog.Command) {
	next, n := e.Bucket, len(e.Bucket.Heartbeats)
	foreign := found != "" && !e.knows(found)
	// Rewrite the latest value until it has been read back from the bucket. Otherwise repeated write failures would
	// push the value that is still in the bucket out of Bucket.Heartbeats.
	if n > 0 && found != next.Heartbeats[n-1].String() && (!foreign || next.Contested) && e.broken != ruleKeepHeartbeat {
		return next.Heartbeats[n-1], nil
	}
	next.Heartbeats = appendHeartbeat(next.Heartbeats, random)
	next.Contested, next.Token = next.Contested || foreign && e.broken != ruleHeartbeat, token
	return random, catalog.PutBucket{Bucket: next, Before: e.Bucket.Token}
}

// appendHeartbeat returns a new list that ends with value, and drops the oldest value if the list is full.
func appendHeartbeat(list []ident.Incarnation, value ident.Incarnation) []ident.Incarnation {
	return append(slices.Clone(list[max(0, len(list)+1-catalog.MaxHeartbeats):]), value)
}

func (e *Env) knows(heartbeat string) bool {
	return slices.ContainsFunc(e.Bucket.Heartbeats, func(h ident.Incarnation) bool { return h.String() == heartbeat })
}

// ForeignHeirs returns the heir markers among keys that other clusters wrote. keys is a listing of HeirsPrefix(owner).
func (e *Env) ForeignHeirs(owner ident.Incarnation, keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		mine := func(id ident.Incarnation) bool { return key == HeirKey(owner, id) }
		return mine(e.Bucket.Owner) || slices.ContainsFunc(e.Bucket.Adopted, mine)
	})
}

// Evidence holds fresh reads of the bucket that show whether another cluster uses this cluster's objects, and the needs of erasures.
type Evidence struct {
	// Heartbeat is the contents of the heartbeat object.
	Heartbeat string
	// Heirs has the keys below HeirsPrefix for each owner whose markers were listed.
	Heirs map[ident.Incarnation][]string
	// Erased holds the objects that need no grace period: they may have erased records, no node and no recovery manifest refers to
	// them, and the cluster has run long enough to notice a copy of itself.
	Erased map[catalog.ObjectID]bool
	// Erasing is set while an erasure of keys is unfinished. It must still find the inherited objects, so none is forgotten.
	Erasing bool
}

// Sweep groups retired objects by the action that they need. Each list has at most catalog.MaxConfirm entries.
type Sweep struct {
	// Date lists the objects whose grace period must be started.
	Date []catalog.ObjectID
	// Delete lists the objects to delete from the bucket and then to remove from the catalog.
	Delete []catalog.ObjectID
	// Forget lists the inherited objects, which are removed from the catalog but stay in the bucket.
	Forget []catalog.ObjectID
	// List names the owners whose heir markers must be listed in Evidence.Heirs before their objects can be deleted.
	List []ident.Incarnation
}

// Sweep decides what to do with the retired objects of one vnode.
func (e *Env) Sweep(retired []catalog.RetiredObject, grace time.Duration, seen Evidence) (s Sweep) {
	if !e.Usable() || !e.ClockOK {
		return s
	}
	add := func(list *[]catalog.ObjectID, id catalog.ObjectID) {
		if len(*list) < catalog.MaxConfirm {
			*list = append(*list, id)
		}
	}
	alone := !e.Bucket.Contested && e.knows(seen.Heartbeat) || e.broken == ruleHeartbeat
	for _, o := range retired {
		heirs, listed := seen.Heirs[o.Owner]
		switch {
		case o.Since == 0:
			add(&s.Date, o.ObjectID)
		case e.Now.Sub(o.Since) < grace && !seen.Erased[o.ObjectID] && e.broken != ruleGrace:
		case !e.Bucket.Owns(o.Owner) && e.broken != ruleDeleteOwned:
			if !seen.Erasing {
				add(&s.Forget, o.ObjectID)
			}
		case !alone:
		case !listed:
			if !slices.Contains(s.List, o.Owner) {
				s.List = append(s.List, o.Owner)
			}
		case len(e.ForeignHeirs(o.Owner, heirs)) == 0 || e.broken == ruleHeirs:
			add(&s.Delete, o.ObjectID)
		}
	}
	return s
}
