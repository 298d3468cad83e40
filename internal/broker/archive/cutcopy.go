package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// A backup copies a consistent cut. The cluster keeps running meanwhile, so data of the cut may be deleted before it has been
// copied. The backup then keeps what it has copied, takes a new cut and copies the rest, which takes less time with each pass.

const (
	// maxCutAge is the age from which a backup's first cut is replaced by a newer one once the bulk of the data is copied.
	maxCutAge = 2 * time.Second
	// After exactPasses, a backup accepts that a topic was deleted or trimmed since its cut, and leaves those records out.
	exactPasses = 4
)

// pass is the result of copying one cut.
type pass struct {
	*cut.Cut
	// topics lists the topics that were copied, and failed has the reasons for the others.
	topics []*catalog.Topic
	failed map[ident.TopicID]error
	// outrun holds the topics that lost a segment before it was copied. It is true for those that could not be copied
	// without it.
	outrun map[ident.TopicID]bool
}

// copyCut copies a recent cut, and returns its catalog.
func (c *backupJob) copyCut(ctx context.Context) (*catalog.State, error) {
	var p *pass
	for n := 1; p == nil || c.needsNewCut(p, n-1); n++ {
		taken, err := c.from.Cut(ctx)
		if err != nil {
			return nil, err
		}
		c.began, c.cutEnds = c.cfg.Clock().Add(-time.Since(taken.Moment)), taken.Ends
		if p, err = c.copyPass(ctx, taken, p); err != nil {
			return nil, err
		}
		c.cfg.Progress = nil // the later passes are short
	}
	c.topics = p.topics
	if err := c.keepStale(ctx, p); err != nil {
		return nil, err
	}
	c.final = p.Final && len(p.failed)+len(p.outrun)+len(c.cfg.Without) == 0
	return p.State, nil
}

// needsNewCut reports whether to repeat the nth pass.
func (c *backupJob) needsNewCut(p *pass, n int) bool {
	for _, failed := range p.outrun {
		if failed && n < maxCopyAttempts || n < exactPasses {
			return true
		}
	}
	// The next recovery manifest follows soon anyway.
	return n == 1 && !c.cfg.recovery && (len(p.failed) > 0 || c.cfg.Clock().Sub(c.began) > maxCutAge)
}

// copyPass copies the topics of a cut. It fails only for reasons that concern all of them. previous may be nil.
func (c *backupJob) copyPass(ctx context.Context, taken *cut.Cut, previous *pass) (*pass, error) {
	p := &pass{Cut: taken, failed: map[ident.TopicID]error{}, outrun: map[ident.TopicID]bool{}}
	for _, id := range p.Unavailable {
		p.failed[id] = leader.ErrNoLeader
	}
	for _, t := range copyOrder(p.State, previous) {
		if slices.Contains(c.cfg.Without, t.Name.Short()) {
			delete(p.failed, t.ID)
		} else if p.failed[t.ID] == nil {
			if err := c.copyTopicOfCut(ctx, p, t); err != nil {
				return nil, fmt.Errorf("topic %s: %w", t.Name.Short(), err)
			}
		}
	}
	return p, nil
}

// copyOrder returns the topics, beginning with those that are most likely to lose a segment soon.
func copyOrder(state *catalog.State, previous *pass) []*catalog.Topic {
	urgency := func(t *catalog.Topic) (n int) {
		if previous != nil {
			if _, outrun := previous.outrun[t.ID]; outrun {
				n += 4
			}
		}
		if t.Type.Compacts() || t.RewritesStreams() {
			n += 2
		}
		if t.Name.IsInternal() {
			n++
		}
		return n
	}
	return slices.SortedStableFunc(state.After(catalog.Name{}), func(a, b *catalog.Topic) int { return cmp.Compare(urgency(b), urgency(a)) })
}

// copyTopicOfCut copies a topic and records the outcome in p.
func (c *backupJob) copyTopicOfCut(ctx context.Context, p *pass, t *catalog.Topic) error {
	err := c.copyRanges(ctx, p.State, t)
	copied, _ := p.State.Topic(t.ID)
	gone := errors.Is(err, errSegmentGone)
	switch {
	case err == nil && copied == t:
		p.topics = append(p.topics, t)
		return nil
	case err != nil && !gone && !errors.As(err, new(sourceError)):
		return err
	}
	// This also finds out whether the whole cluster has become unreachable.
	now, _, catalogErr := c.from.Catalog(ctx, t.Name.Short())
	if catalogErr != nil {
		return cmp.Or(err, catalogErr)
	}
	switch current, exists := now.Topic(t.ID); {
	case !exists:
		p.outrun[t.ID] = false
	case err == nil && omitsOnlyTrimmed(copied, current): // retention or a trim has removed its oldest segments
		p.topics, p.outrun[t.ID] = append(p.topics, copied), false
	case err == nil, gone:
		p.failed[t.ID], p.outrun[t.ID] = errOutrun, true
	default:
		p.failed[t.ID] = err
	}
	return nil
}

// omitsOnlyTrimmed reports whether the cluster no longer has the offsets that the copy of a topic leaves out. Otherwise a segment was
// replaced. Its replacement does not belong to the cut, because it lacks the records that later ones supersede.
func omitsOnlyTrimmed(copied, current *catalog.Topic) bool {
	return !slices.ContainsFunc(copied.Ranges, func(r *catalog.Range) bool {
		now, exists := current.Range(r.ID)
		return exists && now.Start < r.Start
	})
}

var errOutrun = status.New(status.Overloaded, "retention or compaction deletes segments faster than the backup copies them: raise --rate")

// sourceError is a failure to read records from the cluster, as opposed to a failure to store them.
type sourceError struct{ error }

func (e sourceError) Unwrap() error { return e.error }
