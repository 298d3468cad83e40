package archive

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// Verified is the result of Verify.
type Verified struct {
	Backups  int
	Segments int
	Bytes    uint64
	Problems []Problem
}

// Problem describes missing or damaged data in a backup.
type Problem struct {
	// Backup and Topic name the affected backup and topic. Topic is empty if the manifest is damaged.
	Backup, Topic string
	Err           error
}

// segmentUse is one backup's reference to a segment.
type segmentUse struct {
	backup, topic string
	segment       storedSegment
}

// Verify reads all data of the named backup, or of all backups if name is empty, and checks it against its
// checksums.
func (d *Repository) Verify(ctx context.Context, name string, progress func(done, all uint64)) (Verified, error) {
	names := []string{name}
	if name == "" {
		var err error
		if names, err = d.names(ctx); err != nil {
			return Verified{}, err
		}
		if len(names) == 0 {
			return Verified{}, d.errNoBackups()
		}
	}
	v := Verified{Backups: len(names)}
	uses, all := map[ident.SegmentID][]segmentUse{}, uint64(0)
	for _, name := range names {
		a, state, err := d.load(ctx, name)
		if IsBucketError(err) {
			return v, err
		}
		if err != nil {
			v.Problems = append(v.Problems, Problem{Backup: name, Err: err})
			continue
		}
		for g := range allSegments(state) {
			uses[g.ID] = append(uses[g.ID], segmentUse{name, g.topic.Name.Short(), a.stored(g.SealedSegment)})
		}
	}
	for _, list := range uses {
		all += slices.MaxFunc(list, compareEnds).segment.Bytes
	}
	for _, id := range slices.Sorted(maps.Keys(uses)) {
		list := uses[id]
		slices.SortFunc(list, compareEnds)
		v.Segments++
		v.Bytes += list[len(list)-1].segment.Bytes
		for len(list) > 0 {
			var shared []segmentUse
			shared, list = splitShared(list)
			bad, err := d.check(ctx, shared)
			if err != nil {
				return v, err
			}
			v.Problems = append(v.Problems, bad...)
		}
		if progress != nil {
			progress(v.Bytes, all)
		}
	}
	return v, nil
}

func compareEnds(a, b segmentUse) int { return cmp.Compare(a.segment.End, b.segment.End) }

// splitShared returns as shared the uses whose list of files is a prefix of the last use's list, so that one read
// verifies them all. The others need a separate read: backups in a bucket may store the same segment in different
// pieces.
func splitShared(uses []segmentUse) (shared, rest []segmentUse) {
	all := uses[len(uses)-1].segment.names()
	for _, u := range uses {
		if own := u.segment.names(); slices.Equal(own, all[:min(len(own), len(all))]) {
			shared = append(shared, u)
		} else {
			rest = append(rest, u)
		}
	}
	return shared, rest
}

// check verifies a segment's files for all backups that reference them, in a single pass. uses must be sorted by end
// offset. Damage is returned in bad. An error means that the bucket failed or ctx ended, so the files could not be
// verified.
func (d *Repository) check(ctx context.Context, uses []segmentUse) (bad []Problem, err error) {
	err = d.read(ctx, uses[len(uses)-1].segment, true, func(b []byte) error {
		h, err := batch.ParseHeader(b)
		for err == nil && len(uses) > 0 && h.End() >= uses[0].segment.End {
			if g := uses[0].segment; h.End() != g.End || batch.NextChain(b) != g.Digest {
				bad = append(bad, Problem{uses[0].backup, uses[0].topic, fmt.Errorf("segment %v does not match its sealed end offset or digest", g.ID)})
			}
			uses = uses[1:]
		}
		return err
	})
	if IsBucketError(err) || ctx.Err() != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	if err != nil {
		for _, u := range uses {
			bad = append(bad, Problem{u.backup, u.topic, err})
		}
	}
	return bad, nil
}

func (p Problem) Error() string {
	if p.Topic == "" {
		return fmt.Sprintf("backup %s: %v", p.Backup, p.Err)
	}
	return fmt.Sprintf("backup %s, topic %s: %v", p.Backup, p.Topic, p.Err)
}

func (p Problem) Unwrap() error { return p.Err }
