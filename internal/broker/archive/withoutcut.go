package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// This file backs up a cluster that is below feature.Cuts. Each topic is copied as of a different moment, in an order in which a
// restore may repeat records but skips none.

// ledgers lists the internal topics that hold the state of groups and queues, the scheduled records and the
// dead letters. They are copied in this order and before the other topics. A record that moves out of one of
// them during the backup is therefore found in a topic that is copied later.
var ledgers = append(statestore.StateTopics(), "_quire.delayed", "_quire.dead")

// copyOlderCluster is like copyWithoutCut, but copies a cut after all if the cluster's level has risen meanwhile. Its queues have then
// begun to move jobs between stores, which no order of copies can follow.
func (c *backupJob) copyOlderCluster(ctx context.Context, state *catalog.State) (base *catalog.State, isCut bool, err error) {
	if base, err = c.copyWithoutCut(ctx, state); err != nil {
		return nil, false, err
	}
	ofCut, err := c.copyCut(ctx)
	if errors.Is(err, errNoCuts) {
		return base, false, nil
	}
	return ofCut, true, err
}

// copyWithoutCut copies the topics in two passes, and returns the rest of the catalog. The first pass copies the bulk of the data
// and may take hours. The second copies only the changes since, and defines the backup's contents. A recovery manifest skips
// the first pass, because the bulk was copied for the previous manifest.
func (c *backupJob) copyWithoutCut(ctx context.Context, state *catalog.State) (*catalog.State, error) {
	c.cutEnds = nil
	if !c.cfg.recovery {
		if err := c.copyTopics(ctx, state, c.cfg.Without); err != nil {
			return nil, err
		}
	}
	if err := c.cfg.PauseTransactions.around(ctx, c.secondPass); err != nil {
		return nil, err
	}
	base, _, err := c.from.Catalog(ctx, ledgers[0])
	return base, err
}

func (c *backupJob) secondPass(ctx context.Context) error {
	c.began, c.cfg.Progress, c.topics = c.cfg.Clock(), nil, nil
	if err := c.copyLedgers(ctx); err != nil {
		return err
	}
	// Fetch the catalog after copying the state of groups and queues, so that no stored cursor is ahead of its
	// topic.
	state, _, err := c.from.Catalog(ctx, "")
	if err != nil {
		return err
	}
	return c.copyTopics(ctx, state, slices.Concat(ledgers, c.cfg.Without))
}

// copyLedgers copies the internal topics in ledgers, in order. It fetches each topic's catalog entry only after the
// previous topic has been copied.
func (c *backupJob) copyLedgers(ctx context.Context) error {
	var existing *catalog.State
	for _, text := range ledgers {
		name, err := catalog.ParseInternalName(text)
		if err != nil {
			return err
		}
		hostsStates := existing != nil && slices.Contains(statestore.StateTopics(), text)
		if hostsStates {
			if _, ok := existing.Lookup(name); !ok {
				continue
			}
		}
		state, _, err := c.from.Catalog(ctx, text)
		if err == nil {
			err = c.copyTopics(ctx, state, nil)
		}
		// Most state stores do not exist, so fetch the full catalog once to skip them. Every store that the copy of
		// store 0 (the directory) points to was created before that copy, and so is in this catalog.
		if err == nil && existing == nil {
			existing, _, err = c.from.Catalog(ctx, "")
		}
		if err != nil {
			return err
		}
		// The copy of store 0 (the directory) may point to this store for a group or queue that has since moved. The
		// store keeps the old state only for LeftoverLifetime, so a later copy could miss it.
		if hostsStates && c.cfg.Clock().Sub(c.began) >= statestore.LeftoverLifetime {
			return status.New(status.Overloaded, "copying the groups and queues took more than %.0f minutes, so the backup "+
				"could lack some that moved between nodes: run it again, or raise --rate", statestore.LeftoverLifetime.Minutes())
		}
	}
	return nil
}

// copyTopics copies all topics in state, except for the excluded ones.
func (c *backupJob) copyTopics(ctx context.Context, state *catalog.State, without []string) error {
	for _, t := range slices.Collect(state.After(catalog.Name{})) {
		if slices.Contains(without, t.Name.Short()) {
			continue
		}
		if err := c.copyTopic(ctx, state, t.Name); err != nil {
			return fmt.Errorf("topic %s: %w", t.Name.Short(), err)
		}
	}
	return nil
}

// copyTopic copies a topic, restarting from a fresh catalog if a needed segment disappears. A topic that has
// been deleted in the meantime is skipped.
func (c *backupJob) copyTopic(ctx context.Context, state *catalog.State, name catalog.Name) error {
	for range maxCopyAttempts {
		t, ok := state.Lookup(name)
		if !ok {
			return nil
		}
		done := c.done
		err := c.copyRanges(ctx, state, t)
		if err == nil {
			t, _ = state.Topic(t.ID)
			c.topics = append(c.topics, t)
			return nil
		}
		if !errors.Is(err, errSegmentGone) {
			return err
		}
		c.done = done
		if state, _, err = c.from.Catalog(ctx, name.Short()); err != nil {
			return err
		}
	}
	return errOutrun
}
