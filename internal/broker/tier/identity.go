package tier

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/storage/objstore"
)

var errNoHeartbeat = errors.New("the cluster's heartbeat object is missing")

// identity records whether this node's bucket is the cluster's. Equal URLs do not prove that, because they omit the
// endpoint, and equal endpoints cannot be required, because one store may have several addresses.
type identity struct {
	mu sync.Mutex
	// confirmed is the owner ID whose heartbeat object this process has found in its bucket.
	confirmed ident.Incarnation
	// missing is the error of the last check that did not find the heartbeat object.
	missing failure
}

// confirmBucket returns an error unless this process has seen the owner's heartbeat object in its bucket. Only the
// first leader under an owner ID creates that object without having seen it, so it exists in one store only.
func (t *Tier) confirmBucket(ctx context.Context, owner ident.Incarnation) error {
	id := &t.identity
	id.mu.Lock()
	confirmed := id.confirmed == owner
	id.mu.Unlock()
	if confirmed {
		return nil
	}
	key := tiering.HeartbeatKey(owner)
	_, err := t.bucket.ReadAt(ctx, key, make([]byte, 1), 0)
	id.mu.Lock()
	defer id.mu.Unlock()
	switch {
	case err == nil:
		id.confirmed, id.missing = owner, failure{}
	case errors.Is(err, objstore.ErrNotFound):
		err = fmt.Errorf("%w at %s/%s, so this node does not use the bucket: "+
			"give it the same bucket endpoint as the other nodes, or, if the object was deleted, create it as an empty object",
			errNoHeartbeat, t.cfg.Bucket, key)
		id.missing = failure{err, time.Now()}
	}
	return err
}

// ConfirmBucket returns an error if this node's bucket is not the cluster's, or if that cannot be checked. It sends a
// request only until it has succeeded once. A recovered cluster has nothing to check before its first heartbeat.
func (t *Tier) ConfirmBucket(ctx context.Context) error {
	if b := t.record(); len(b.Heartbeats) > 0 {
		return t.confirmBucket(ctx, b.Owner)
	}
	return nil
}

// establishBucket is like confirmBucket, but runs on the leader of the control plane and may create the heartbeat
// object. A recovered cluster starts with an owner ID that has no heartbeat yet, so the object is created empty before
// the catalog records the first heartbeat value.
func (s *sweeper) establishBucket(ctx context.Context) error {
	b := s.record()
	err := s.confirmBucket(ctx, b.Owner)
	if !errors.Is(err, errNoHeartbeat) || len(b.Heartbeats) > 0 {
		return err
	}
	if err := await(ctx, s.control.Root().Barrier); err != nil {
		return err
	}
	if s.record().Token != b.Token {
		return catalog.ErrConflict
	}
	if err := s.bucket.Put(ctx, tiering.HeartbeatKey(b.Owner), strings.NewReader("")); err != nil {
		return err
	}
	return s.confirmBucket(ctx, b.Owner)
}

// failure returns the error of a recent check that did not find the heartbeat object, or nil.
func (id *identity) failure() error {
	id.mu.Lock()
	defer id.mu.Unlock()
	if time.Since(id.missing.at) >= failureLifetime {
		return nil
	}
	return id.missing.err
}
