package tier

import (
	"context"
	"errors"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// ErrSuperseded means that a cluster must leave the recovery manifests in its bucket alone.
var ErrSuperseded = errors.New("a copy of this cluster has used the bucket since this cluster last did")

// ErrOwnerChanged means that the cluster has a new owner ID.
var ErrOwnerChanged = errors.New("the cluster's owner ID has changed")

// updateAttempts limits the attempts to change the catalog's record of the bucket, which the heartbeat changes too.
const updateAttempts = 5

// Fence reads and moves the fence object of one owner ID, which keeps outdated copies of a cluster from writing recovery
// manifests; see tiering.FenceKey. It is not safe for concurrent use.
type Fence struct {
	t     *Tier
	owner ident.Incarnation
	// held is set once this Fence has written the object.
	held bool
}

// Fence returns the fence of the cluster's current owner ID.
func (t *Tier) Fence(owner ident.Incarnation) *Fence { return &Fence{t: t, owner: owner} }

// Check returns ErrSuperseded if another cluster has moved the fence, and records that in the catalog.
func (f *Fence) Check(ctx context.Context) error {
	_, _, err := f.compare(ctx)
	return err
}

// Move is like Check, but also supersedes all copies of the cluster that were taken before the call.
func (f *Fence) Move(ctx context.Context) error {
	state, current, err := f.compare(ctx)
	if err != nil {
		return err
	}
	if state == tiering.FenceBehind {
		if err := f.write(ctx, current); err != nil {
			return err
		}
	}
	next := catalog.Fence{Sequence: current.Sequence + 1, Token: ident.NewIncarnation()}
	err = f.update(ctx, func(b *catalog.Bucket) error {
		if b.Fence != current {
			return errors.New("another node of the cluster is writing recovery manifests")
		}
		b.Fence = next
		return nil
	})
	if err != nil {
		return err
	}
	return f.write(ctx, next)
}

// SetRecoveryPoint records the time of the last complete recovery manifest in the catalog, where all nodes find it.
func (f *Fence) SetRecoveryPoint(ctx context.Context, at ident.Timestamp) error {
	return f.update(ctx, func(b *catalog.Bucket) error {
		b.RecoveryPoint = at
		return nil
	})
}

// compare reads the fence object, and returns its state and the catalog's value.
func (f *Fence) compare(ctx context.Context) (tiering.FenceState, catalog.Fence, error) {
	var fence, heartbeat string
	err := f.t.ConfirmBucket(ctx)
	if err == nil {
		fence, err = f.t.readShort(ctx, tiering.FenceKey(f.owner))
	}
	if err == nil && fence == "" {
		heartbeat, err = f.t.readShort(ctx, tiering.HeartbeatKey(f.owner))
	}
	if err == nil {
		err = await(ctx, f.t.control.Root().Barrier)
	}
	if err != nil {
		return 0, catalog.Fence{}, err
	}
	e := f.t.env()
	if e.Bucket.Owner != f.owner {
		return 0, catalog.Fence{}, ErrOwnerChanged
	}
	state := e.CompareFence(fence, heartbeat)
	if state == tiering.FenceForeign {
		if err := f.yield(ctx, e.Bucket, fence); err != nil {
			f.t.cfg.Log.Warn("failed to record that a copy of this cluster uses the bucket", "err", err)
		}
		return 0, catalog.Fence{}, ErrSuperseded
	}
	return state, e.Bucket.Fence, nil
}

// yield records in the catalog that the cluster is superseded. If the fence was taken while this process held it, yield
// also stops the cluster that took it.
func (f *Fence) yield(ctx context.Context, b catalog.Bucket, found string) (err error) {
	if f.held && found != tiering.DisputedFence {
		err = f.t.bucket.Put(ctx, tiering.FenceKey(f.owner), strings.NewReader(tiering.DisputedFence))
	}
	if b.Contested && b.Superseded {
		return err
	}
	return errors.Join(err, f.update(ctx, func(b *catalog.Bucket) error {
		tiering.Contest(b, ident.NewIncarnation())
		b.Superseded = true
		return nil
	}))
}

func (f *Fence) write(ctx context.Context, value catalog.Fence) error {
	err := f.t.bucket.Put(ctx, tiering.FenceKey(f.owner), strings.NewReader(tiering.FenceText(value)))
	f.held = f.held || err == nil
	return err
}

// update commits a change of the catalog's record of the bucket.
func (f *Fence) update(ctx context.Context, change func(*catalog.Bucket) error) error {
	for attempt := 1; ; attempt++ {
		b := f.t.record()
		if b.Owner != f.owner {
			return ErrOwnerChanged
		}
		if err := change(&b); err != nil {
			return err
		}
		before := b.Token
		b.Token = ident.NewIncarnation()
		err := f.t.propose(ctx, catalog.PutBucket{Bucket: b, Before: before})
		if !errors.Is(err, catalog.ErrConflict) || attempt == updateAttempts {
			return err
		}
		if err := await(ctx, f.t.control.Root().Barrier); err != nil {
			return err
		}
	}
}

// readShort returns the contents of a heartbeat or fence object, or "" if it does not exist.
func (t *Tier) readShort(ctx context.Context, key string) (string, error) {
	var buffer [64]byte
	n, err := t.bucket.ReadAt(ctx, key, buffer[:], 0)
	if errors.Is(err, objstore.ErrNotFound) {
		return "", nil
	}
	return string(buffer[:n]), err
}
