package catalog

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// Limits of a Bucket.
const (
	// MaxBucketLocation limits the length of Bucket.Location in bytes.
	MaxBucketLocation = 1024
	// MaxAdopted limits the number of earlier owners whose objects a cluster has adopted.
	MaxAdopted = 256
	// MaxHeartbeats limits the number of recent heartbeat values in Bucket.Heartbeats.
	MaxHeartbeats = 8
)

// Fence is a value of the object that protects a cluster's recovery manifests from outdated copies of the cluster.
type Fence struct {
	// Sequence grows by one with each value. Token is random, so two copies of a cluster never write the same value.
	Sequence uint64
	Token    ident.Incarnation
}

// Bucket records where the cluster stores its objects, and which of them it may delete. It is kept in the root
// vnode. Like Topic, it is immutable.
type Bucket struct {
	// Location is the bucket and prefix, as in s3://BUCKET/PREFIX. It is empty in a restored cluster that has only
	// Predecessors.
	Location string
	// Owner is the random ID under which the cluster writes objects. A restored cluster starts without an owner ID and
	// then chooses a new one, because it reuses the segment IDs of the cluster that it was restored from.
	Owner ident.Incarnation
	// Adopted lists the earlier owners whose objects this cluster may delete too.
	Adopted []ident.Incarnation
	// Heartbeats lists the latest values that the cluster has chosen for its heartbeat object, oldest first.
	Heartbeats []ident.Incarnation
	// Contested is set once the heartbeat object had a value that is not in Heartbeats. Another cluster then
	// uses the same Owner, so nothing is deleted until an operator clears the flag.
	Contested bool
	// Fence is the latest value that the cluster has chosen for its fence object. Superseded is set, together with
	// Contested, once that object had a value of another cluster. This cluster then writes no recovery manifests.
	Fence      Fence
	Superseded bool
	// RecoveryPoint is the time up to which the last complete recovery manifest has the cluster's data, or 0.
	RecoveryPoint ident.Timestamp
	// Predecessors lists the owner IDs of the cluster from which this one was restored, unless they have been adopted.
	Predecessors []ident.Incarnation
	// Token is the idempotency token of the last PutBucket.
	Token ident.Incarnation
}

// Owns reports whether the cluster is responsible for deleting the objects of an owner.
func (b Bucket) Owns(owner ident.Incarnation) bool {
	return !owner.IsZero() && (owner == b.Owner || slices.Contains(b.Adopted, owner))
}

// Lineage returns the Predecessors of a cluster that continues this one under a new owner ID.
func (b Bucket) Lineage() []ident.Incarnation {
	all := slices.DeleteFunc(slices.Concat(b.Predecessors, b.Adopted, []ident.Incarnation{b.Owner}), ident.Incarnation.IsZero)
	return all[max(0, len(all)-MaxAdopted):]
}

// minVersion returns the oldest format version that can represent the record, which may be nil.
func (b *Bucket) minVersion() uint32 {
	switch {
	case b == nil:
		return 1
	case b.Fence != Fence{} || b.Superseded || b.RecoveryPoint != 0 || len(b.Predecessors) > 0:
		return 10
	}
	return 9
}

// exported returns the record for an excerpt. It omits the fields that would keep older releases from reading a backup.
func (b *Bucket) exported() *Bucket {
	if b == nil || b.Location == "" {
		return nil
	}
	return &Bucket{Location: b.Location, Owner: b.Owner, Adopted: b.Adopted, Heartbeats: b.Heartbeats, Contested: b.Contested, Token: b.Token}
}

// NotePredecessors records the owner IDs of the cluster from whose catalog s was made. It is meant for a copy of the
// catalog made by MovedWith.
func (s *State) NotePredecessors(original *State) {
	if b, lineage := s.Bucket(), original.Bucket().Lineage(); len(lineage) > 0 {
		b.Predecessors = lineage
		s.bucket = &b
	}
}

// Bucket returns the cluster's bucket, or the zero value if it never had one. The caller must not modify its
// slices.
func (s *State) Bucket() Bucket {
	if s.bucket == nil {
		return Bucket{}
	}
	return *s.bucket
}

// PutBucket replaces the record of the cluster's bucket, if its token still equals Before. Bucket.Token is the
// idempotency token.
type PutBucket struct {
	Bucket Bucket
	Before ident.Incarnation
}

func (c PutBucket) apply(s *State) (Result, error) {
	if err := c.Bucket.check(); err != nil {
		return Result{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	switch token := s.Bucket().Token; {
	case s.vnode != Root || c.Bucket.Token.IsZero() || c.Bucket.Token == c.Before:
		return Result{}, fmt.Errorf("%w: a command that changes the bucket's catalog entry must have a new idempotency token and be sent to the root vnode", ErrMalformed)
	case token == c.Bucket.Token:
		return Result{Repeated: true}, nil
	case token != c.Before:
		return Result{}, fmt.Errorf("%w: cannot update the bucket's catalog entry: its latest change has ID %v, but the request expected %v", ErrConflict, token, c.Before)
	}
	c.Bucket.Adopted, c.Bucket.Heartbeats = slices.Clone(c.Bucket.Adopted), slices.Clone(c.Bucket.Heartbeats)
	c.Bucket.Predecessors = slices.Clone(c.Bucket.Predecessors)
	s.bucket = &c.Bucket
	return Result{}, nil
}

func (b *Bucket) check() error {
	switch {
	case b.Location == "" && (len(b.Predecessors) == 0 || !b.Owner.IsZero()) || len(b.Location) > MaxBucketLocation:
		return fmt.Errorf("the bucket's location must have 1 to %d bytes, got %d", MaxBucketLocation, len(b.Location))
	case len(b.Adopted) > MaxAdopted || len(b.Heartbeats) > MaxHeartbeats:
		return fmt.Errorf("the bucket's catalog entry lists %d adopted owner IDs and %d heartbeat IDs, but the limits are %d and %d",
			len(b.Adopted), len(b.Heartbeats), MaxAdopted, MaxHeartbeats)
	case len(b.Predecessors) > MaxAdopted:
		return fmt.Errorf("the bucket's catalog entry lists %d predecessors, but the limit is %d", len(b.Predecessors), MaxAdopted)
	case slices.ContainsFunc(slices.Concat(b.Adopted, b.Predecessors, b.Heartbeats), ident.Incarnation.IsZero):
		return fmt.Errorf("the catalog entry of bucket %s lists an earlier owner ID or a heartbeat ID that is zero", quote(b.Location))
	}
	return nil
}

func (s *State) checkBucket() error {
	switch {
	case s.bucket == nil:
		return nil
	case s.vnode != Root:
		return fmt.Errorf("vnode %d stores the bucket's catalog entry, which belongs only in the root vnode", s.vnode)
	}
	return s.bucket.check()
}
