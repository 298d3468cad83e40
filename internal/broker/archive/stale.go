package archive

import (
	"context"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// keepStale adds the topics that could not be copied to the backup, in the state in which the previous backup has them. That
// makes the backup partial.
func (c *backupJob) keepStale(ctx context.Context, p *pass) error {
	if len(p.failed) == 0 {
		return nil
	}
	last, before, err := c.previous(ctx)
	if err != nil {
		return err
	}
	for t := range p.State.After(catalog.Name{}) {
		reason := p.failed[t.ID]
		if reason == nil {
			continue
		}
		old, err := c.previousCopy(ctx, &last, before, t)
		if err != nil {
			return fmt.Errorf("topic %s: %w", t.Name.Short(), err)
		}
		stale := Stale{Topic: t.Name.Short(), Reason: reason.Error()}
		switch {
		case old != nil:
			stale.AsOf = last.Began
			if i := slices.IndexFunc(last.Stale, func(s Stale) bool { return s.Topic == stale.Topic }); i >= 0 {
				stale.AsOf = last.Stale[i].AsOf
			}
			c.topics = append(c.topics, old)
		case t.Name.IsInternal(): // the other topics' groups and queues may depend on it
			return fmt.Errorf("topic %s: %w", t.Name.Short(), reason)
		}
		c.stale = append(c.stale, stale)
	}
	c.renumberStale(p, len(p.topics))
	return nil
}

// previous returns the newest backup, or an empty one if there is none.
func (c *backupJob) previous(ctx context.Context) (Summary, *catalog.State, error) {
	names, err := c.names(ctx)
	if err != nil || len(names) == 0 {
		return Summary{}, catalog.New(), err
	}
	return c.load(ctx, names[len(names)-1])
}

// previousCopy returns the entry of a topic in the previous backup, or nil if that or any of its data is missing.
func (c *backupJob) previousCopy(ctx context.Context, last *Summary, before *catalog.State, now *catalog.Topic) (*catalog.Topic, error) {
	if _, ok := before.Topic(now.ID); !ok {
		return nil, nil
	}
	if err := dropTrimmed(before, now); err != nil {
		return nil, err
	}
	old, _ := before.Topic(now.ID)
	for _, r := range old.Ranges {
		for i := range r.Segments {
			g := last.stored(&r.Segments[i])
			if g.tiered || g.End == g.Base {
				continue
			}
			if _, known := c.have[g.ID]; !known && g.lost == 0 {
				c.have[g.ID] = g.Seal
			}
			if there, err := c.to.complete(ctx, g.SealedSegment); g.lost == 0 && (err != nil || !there) {
				return nil, err
			}
		}
	}
	for _, l := range last.Lost {
		if l.Topic == old.Name.Short() {
			c.lost[l.Segment] = l
		}
	}
	return old, nil
}

// dropTrimmed removes the segments from an old entry of a topic that retention has deleted since, together with their tiered
// objects. A compacted topic keeps all, because the old entry lacks the segments to which their records have moved.
func dropTrimmed(before *catalog.State, now *catalog.Topic) error {
	if now.Type.Compacts() || now.RewritesStreams() {
		return nil
	}
	old, _ := before.Topic(now.ID)
	for _, r := range old.Ranges {
		current, exists := now.Range(r.ID)
		var through ident.SegmentID
		for _, g := range r.Segments {
			if !exists || g.End <= current.Start && current.Segment(g.ID) == nil {
				through = g.ID
			}
		}
		if through != 0 {
			if err := before.TrimThrough(old.ID, r.ID, through); err != nil {
				return err
			}
		}
	}
	return nil
}

// renumberStale gives new IDs to the open segments of c.topics[first:]. They are empty and were invented for the previous
// backup, and the cluster may have used their IDs since.
func (c *backupJob) renumberStale(p *pass, first int) {
	var next ident.SegmentID
	for _, t := range slices.Concat(slices.Collect(p.State.After(catalog.Name{})), c.topics[first:]) {
		for _, r := range t.Ranges {
			for _, g := range r.All() {
				next = max(next, g.ID+1)
			}
		}
	}
	for i := first; i < len(c.topics); i++ {
		t := *c.topics[i]
		t.Ranges = slices.Clone(t.Ranges)
		for j, r := range t.Ranges {
			if r.Open != nil {
				renumbered, open := *r, *r.Open
				open.ID, renumbered.Open, t.Ranges[j] = next, &open, &renumbered
				c.ends[next] = catalog.EmptySeal(open)
				next++
			}
		}
		c.topics[i] = &t
	}
}
