package kafkaimport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// ErrLoss is wrapped by the error for a destination that no longer has all the records that were stored in it.
var ErrLoss = sentinel.New(status.ConditionFailed, "import into a new topic with --into, or continue with --accept-loss")

// Verify returns an error if the destination has lost records, or if its retention is going to delete some that the source keeps.
// CatchUp and ImportGroup verify too.
func (im *Import) Verify(ctx context.Context) error { return im.explain(im.verify(ctx, 0)) }

// RetentionAdvice describes how to apply the source's retention to the destination as it was last verified, or returns "".
func (im *Import) RetentionAdvice() string {
	if im.sourceRetention == nil {
		return ""
	}
	return im.sourceRetention.advice(im.cfg.Into, &im.described, im.state.copied())
}

// verify is Verify for a destination that is about to grow by the given bytes.
func (im *Import) verify(ctx context.Context, growth uint64) error {
	described, err := im.cfg.Client.Admin().DescribeTopic(ctx, im.cfg.Into)
	if err != nil {
		return err
	}
	// Reading at the start may need the bucket, so a run that follows the source does it only after a range's start has moved.
	sameStart := func(a, b client.RangeInfo) bool { return a.ID == b.ID && a.Start == b.Start }
	if !slices.EqualFunc(described.Ranges, im.described.Ranges, sameStart) {
		if err := im.countRemoved(ctx); err != nil {
			return err
		}
	}
	im.described, im.topic.Settings = described, described.Settings
	if err := im.checkLoss(ctx); err != nil || im.cfg.AcceptLoss {
		return err
	}
	return retentionOf(described.Settings).checkKeeps(im.cfg.Into, described.Bytes()+growth, im.sourceRetention)
}

// countRemoved reads from where the import began, which is the first mark. The gap covers everything that retention and trims
// have removed from any range since then.
func (im *Import) countRemoved(ctx context.Context) error {
	first, err := im.store.mark(ctx, 0)
	if err != nil {
		return err
	}
	page, err := im.cfg.Client.Fetch(ctx, im.cfg.Into, client.FromCursor(first.Cursor), client.FetchMaxRecords(1))
	if err == nil && page.Gap != nil {
		// The gap also counts the offsets that never had a record.
		im.state.Lost = max(im.state.Lost, min(max(page.Gap.Records, 1), im.state.copied()+im.state.Foreign))
	}
	return err
}

// checkLoss returns an error that names the affected groups if records are lost. If the user accepts that, it warns once in a run.
func (im *Import) checkLoss(ctx context.Context) error {
	if im.state.Lost == 0 || im.lossReported {
		return nil
	}
	effect, err := im.describeAffectedGroups(ctx)
	if err != nil {
		effect = "any group may miss them (" + err.Error() + ")"
	} else if im.state.Lost == 0 {
		return nil // only offsets without records were removed
	}
	report := fmt.Sprintf("retention, a trim or a crash has removed %d records from the copy; %s", im.state.Lost, effect)
	saved := im.store.save(ctx, im.state)
	if !im.cfg.AcceptLoss {
		// The checkpoint need not be saved: the next run finds the same gap, and this error matters more.
		return fmt.Errorf("%s; %w", report, ErrLoss)
	}
	im.cfg.Warn("topic %s: %s", im.cfg.Into, report)
	im.lossReported = true
	return saved
}

// maxNamedGroups limits the length of a report.
const maxNamedGroups = 100

// describeAffectedGroups reads the whole destination to find the source's groups that have not processed all lost records.
func (im *Import) describeAffectedGroups(ctx context.Context) (string, error) {
	groups, err := im.cfg.Source.groupsOf(ctx, im.cfg.Topic, im.cfg.Groups)
	if err != nil {
		return "", err
	}
	first, err := im.store.mark(ctx, 0)
	if err != nil {
		return "", err
	}
	survey := newSurvey(len(im.state.Partitions), groups)
	if err := im.scan(ctx, client.FromStart(), "checking which groups miss records of "+im.cfg.Into, survey.observe); err != nil {
		return "", err
	}
	if lost := survey.lost(im.state); im.state.keepsOffsets() && im.state.Foreign == 0 {
		im.state.Lost = min(im.state.Lost, lost) // one includes skipped offsets, and the other compacted records
	} else {
		im.state.Lost = max(im.state.Lost, lost)
	}
	var affected []string
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if n := survey.missed(name, first, im.state, !im.cfg.Elastic); n > 0 {
			affected = append(affected, fmt.Sprintf("%s (up to %d)", name, n))
		}
	}
	if more := len(affected) - maxNamedGroups; more > 0 {
		affected = append(affected[:maxNamedGroups], fmt.Sprintf("and %d more", more))
	}
	if len(affected) == 0 {
		return "no group that the import can see at the source still needs them", nil
	}
	return "these groups have not processed them at the source: " + strings.Join(affected, ", "), nil
}

// scan calls visit for the destination's records from a position on, and passes over gaps. The record is valid only during the call.
func (im *Import) scan(ctx context.Context, from client.From, activity string, visit func(*record.Record)) error {
	reader, err := im.cfg.Client.Read(ctx, im.cfg.Into, from, client.ReadReuseMemory())
	if err != nil {
		return err
	}
	seen := 0
	for r, err := range reader.All() {
		if _, gap := errors.AsType[*client.GapError](err); gap {
			continue
		} else if err != nil {
			return err
		}
		if seen++; seen%1024 == 0 {
			im.cfg.GroupProgress(fmt.Sprintf("%s, %d so far", activity, seen))
		}
		visit(&r)
	}
	return nil
}

// survey counts the imported records that a destination still has. Its slices are indexed by source partition.
type survey struct {
	groups map[string]commits
	// kept counts the records, and lowest is the lowest of their source offsets.
	kept   []uint64
	lowest []int64
	// unread counts, for each group, the records that it has not processed.
	unread map[string][]uint64
}

func newSurvey(partitions int, groups map[string]commits) *survey {
	s := &survey{groups, make([]uint64, partitions), slices.Repeat([]int64{math.MaxInt64}, partitions), map[string][]uint64{}}
	for name := range groups {
		s.unread[name] = make([]uint64, partitions)
	}
	return s
}

func (s *survey) observe(r *record.Record) {
	o, ok := originOf(r)
	if !ok || int(o.partition) >= len(s.kept) {
		return
	}
	s.kept[o.partition]++
	s.lowest[o.partition] = min(s.lowest[o.partition], o.offset)
	for name, committed := range s.groups {
		if o.offset >= committed[o.partition] {
			s.unread[name][o.partition]++
		}
	}
}

// lost returns the number of records that were read back and are gone.
func (s *survey) lost(c *checkpoint) (n uint64) {
	for i, kept := range s.kept {
		n += c.Partitions[i].Copied - min(kept, c.Partitions[i].Copied)
	}
	return n
}

// missed returns how many lost records a group has not processed. first is the checkpoint with which the import began, and
// ordered is true if the destination has each partition in the source's order.
//
// The offsets of lost records are unknown, so it counts the offsets that the group has not processed and that are not in the
// destination. That is too many if some of them held a transaction's marker or were compacted.
func (s *survey) missed(group string, first, c *checkpoint, ordered bool) (n uint64) {
	for i := range c.Partitions {
		p, from := &c.Partitions[i], s.groups[group][int32(i)]
		if i < len(first.Partitions) {
			from = max(from, first.Partitions[i].Next)
		}
		if ordered && s.lowest[i] <= from {
			continue // the lost records precede all that are left
		}
		absent := max(p.Top-from-int64(s.unread[group][i]), 0)
		if c.Foreign == 0 { // otherwise records may have been lost before they were counted
			absent = min(absent, int64(p.Copied-min(s.kept[i], p.Copied)))
		} else if p.Top <= from && s.kept[i] == 0 {
			absent = int64(c.Lost)
		}
		n += uint64(absent)
	}
	return min(n, c.Lost)
}
