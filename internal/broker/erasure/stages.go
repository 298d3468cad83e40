package erasure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// This file has the stages that the completer runs. The error of each tells the user what it waits for.

var errInterrupted = errors.New("the stage was interrupted, and starts again")

// clearQueues deletes the queues' copies of the swept records. A node with an old catalog entry could copy a record again, so the erasure
// is cleared only if all nodes had the new one first. The copies are deleted once even if a node is down, so that they cannot be read meanwhile.
func (c *completer) clearQueues(ctx context.Context, t *completion) error {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	var id ident.TopicID
	var through, uncopied uint64
	c.locked(func() { id, through, uncopied = t.info.ID, t.info.Swept(), t.uncopied })
	topic := c.cfg.Topics.Served(id)
	if topic == nil {
		return nil // it was deleted
	}
	unconfirmed, err := topic.RefreshEverywhere(ctx)
	if err != nil {
		return err
	}
	if len(unconfirmed) == 0 || uncopied < through {
		if err := c.cfg.Queues.EraseCopies(ctx, id, through); err != nil {
			return err
		}
		c.locked(func() { t.uncopied = through })
	}
	if len(unconfirmed) > 0 {
		return errors.New(cmp.Or(c.downNodes(), "no response from node "+strings.Join(unconfirmed, ", ")))
	}
	return c.propose(ctx, catalog.ClearErasures{Topic: id, Through: through, Now: c.cfg.Clock.Timestamp()})
}

// wipeDisks removes the bytes of all cleared erasures from the disks of all nodes.
func (c *completer) wipeDisks(ctx context.Context) error {
	cleared := map[*completion]uint64{}
	c.locked(func() {
		for _, t := range c.pending {
			cleared[t] = lastCleared(t.info)
		}
	})
	objects, err := c.retiredObjects(ctx)
	if err != nil {
		return err
	}
	r := &request{Eraser: c.Eraser, forKeys: true, finished: map[ident.RangeID]bool{}}
	for ; ; tasks.Pause(ctx, workPollInterval) {
		if down := c.downNodes(); down != "" || ctx.Err() != nil || !c.cfg.Control.Root().Leading() {
			return errors.New(cmp.Or(down, errInterrupted.Error()))
		}
		r.until, r.retained = time.Now().Add(reportInterval), nil
		complete := r.run(ctx)
		// A wipe that followed an incomplete compaction is worthless, but the nodes would not repeat it for this cutoff.
		if i := slices.IndexFunc(r.retained, func(d *quirev1.RetainedData) bool { return d.Topic != "" }); i >= 0 {
			return fmt.Errorf("topic %s: %s", r.retained[i].Topic, r.retained[i].Reason)
		}
		obstacle := r.obstacle()
		if complete && obstacle == "" {
			break
		}
		c.note(&c.disks, obstacle)
	}
	c.locked(func() {
		for t, through := range cleared {
			t.wiped = milestone{through, objects}
		}
	})
	return nil
}

// reportInterval is how often wipeDisks publishes what it waits for.
const reportInterval = 5 * time.Second

// obstacle describes a node that has not finished the latest step, or data that stays. It returns "" if there is neither.
func (r *request) obstacle() string {
	for _, x := range r.replies {
		switch pending := x.pending(); {
		case pending == "":
		case x.Name == "":
			return pending
		default:
			return "node " + x.Name + ": " + pending
		}
	}
	if len(r.retained) > 0 {
		return r.retained[0].Reason
	}
	return ""
}

// retiredObjects returns the objects that were retired before the call, and are not deleted.
func (c *completer) retiredObjects(ctx context.Context) (list []catalog.RetiredObject, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := c.cfg.Control.Barrier(ctx); err != nil {
		return nil, err
	}
	c.cfg.Control.View(func(all *catalog.Catalog) {
		for _, v := range all.Vnodes() {
			list = append(list, v.RetiredObjects()...)
		}
	})
	return list, nil
}

var errNoBucket = errors.New("the control plane's leader is not configured with the cluster's bucket: restart it with --bucket")

// replaceManifests removes the recovery manifests from before the wipes. They hold the erased records, and refer to the old objects.
func (c *completer) replaceManifests(ctx context.Context) error {
	wiped := map[*completion]milestone{}
	c.locked(func() {
		for _, t := range c.pending {
			if t.needsManifest() {
				wiped[t] = t.wiped
			}
		}
	})
	c.purged = max(c.cfg.Clock.Timestamp(), c.purged+1) // an earlier purge must not count, even if the clock was set back
	for ; ; tasks.Pause(ctx, busyInterval) {
		done, err := c.cfg.PurgeManifests(ctx, c.purged)
		if done {
			break
		}
		if ctx.Err() != nil || !c.cfg.Control.Root().Leading() {
			return errInterrupted
		}
		if err != nil {
			c.note(&c.manifests, err.Error())
			tasks.Pause(ctx, workPollInterval)
		}
	}
	c.locked(func() {
		for t, m := range wiped {
			t.released = m
		}
	})
	return nil
}

// finish deletes the topic's old objects, and then has the catalog forget the erasures.
func (c *completer) finish(ctx context.Context, topic ident.TopicID, m milestone) error {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	if len(m.objects) > 0 {
		if c.cfg.Tier == nil {
			return errNoBucket
		}
		if err := c.cfg.Tier.Purge(ctx, topic, m.objects); err != nil {
			return err
		}
	}
	return c.propose(ctx, catalog.FinishErasures{Topic: topic, Through: m.through})
}

func (c *completer) propose(ctx context.Context, cmd catalog.Command) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	_, err := c.cfg.Topics.Propose(ctx, cmd)
	return err
}
