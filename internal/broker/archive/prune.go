package archive

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/status"
)

// prune deletes the oldest backups beyond Config.Keep, and the segment files that no remaining backup
// references. Manifests go first, so that an interruption leaves no backup without its data. The newest
// complete backup stays, however many partial ones follow it.
func (c *backupJob) prune(ctx context.Context) (removed int, err error) {
	names, err := c.names(ctx)
	// Pruning reads all remaining manifests, which is too expensive to do after every recovery manifest.
	if err != nil || c.cfg.Keep == 0 || c.cfg.recovery && !c.cfg.purge && len(names) < 2*c.cfg.Keep {
		return 0, err
	}
	if c.mayPrune != nil {
		if ok, err := c.mayPrune(ctx); err != nil || !ok {
			return 0, err
		}
	}
	if n := len(names) - c.cfg.Keep; n > 0 {
		complete, err := c.newestComplete(ctx, names)
		if err != nil {
			return 0, err
		}
		old := slices.Clone(names[:n])
		if names = names[n:]; complete >= 0 && complete < n {
			names, old = append(names, old[complete]), slices.Delete(old, complete, complete+1)
		}
		for _, name := range old {
			if err := c.remove(ctx, manifestDir, name+manifestSuffix); err != nil {
				return removed, err
			}
			removed++
		}
		if err := c.files.sync(manifestDir); err != nil {
			return removed, err
		}
	}
	needed, err := c.neededFiles(ctx, names)
	if err != nil {
		return removed, err
	}
	files, err := c.to.unneeded(ctx, needed)
	if err != nil {
		return removed, err
	}
	group, removing := errgroup.WithContext(ctx)
	group.SetLimit(c.files.parallelism())
	for i := 0; i < len(files) && removing.Err() == nil; i++ {
		group.Go(func() error { return c.remove(removing, segmentDir, files[i]) })
	}
	if err := cmp.Or(group.Wait(), ctx.Err()); err != nil {
		return removed, err
	}
	c.alone = len(names) == 1
	return removed, c.files.sync(segmentDir)
}

// newestComplete returns the index of the last of the named backups that is readable and not partial, or -1.
func (d *Repository) newestComplete(ctx context.Context, backups []string) (int, error) {
	for i, name := range slices.Backward(backups) {
		a, _, err := d.load(ctx, name)
		if err == nil && !a.Partial() {
			return i, nil
		}
		if err != nil && status.CodeOf(err) != status.DataCorrupt {
			return 0, err
		}
	}
	return -1, nil
}

// neededFiles returns the names of the files in segmentDir that the named backups reference. Backups share files.
func (d *Repository) neededFiles(ctx context.Context, backups []string) (map[string]bool, error) {
	needed := map[string]bool{}
	for _, name := range backups {
		a, state, err := d.load(ctx, name)
		if err != nil {
			return nil, err
		}
		for g := range allSegments(state) {
			for _, file := range a.stored(g.SealedSegment).names() {
				needed[file] = true
			}
		}
	}
	return needed, nil
}

func (c *backupJob) remove(ctx context.Context, dir, name string) error {
	if err := c.to.check(ctx); err != nil {
		return err
	}
	return c.files.remove(ctx, dir, name)
}
